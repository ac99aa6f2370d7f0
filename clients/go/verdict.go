package playdead

import (
	"errors"
	"strings"
	"testing"
)

// verdict is empty for a fault that was tested.
type verdict struct {
	warning error
	failure error
}

func (v verdict) report(t testing.TB) {
	t.Helper()
	switch {
	case t.Skipped():
	case v.failure != nil:
		t.Error(v.failure)
	case v.warning != nil:
		t.Log("warning:", v.warning)
	}
}

// heal removes the fault, unless that was done before. With later, the outcome may be pending, and finish must follow.
// The caller holds faultsLock.
func (f *Fault) heal(later bool) error {
	if f.healed != nil {
		return nil
	}
	return f.storeOutcome(true, later)
}

// finish heals the fault and makes its outcome final. The caller holds faultsLock.
func (f *Fault) finish(later bool) error {
	if err := f.heal(later); err != nil {
		return err
	}
	if f.healed.Pending {
		return f.storeOutcome(true, true)
	}
	return nil
}

func (f *Fault) storeOutcome(heal, later bool) error {
	result, err := f.requestOutcome(heal, later)
	if err == nil {
		f.healed = &result
	}
	if !result.Pending {
		f.session.forget(f)
	}
	return err
}

// takeVerdict returns the verdict on a final outcome, but only once. The caller holds faultsLock.
func (f *Fault) takeVerdict() verdict {
	if f.isReported {
		return verdict{}
	}
	f.isReported = true
	if f.healed.Fails {
		return verdict{failure: f.healed.problem()}
	}
	return verdict{warning: f.healed.problem()}
}

// endFaults makes every outcome final before the session stops. It returns the failures that no test will report.
func (s *Session) endFaults() error {
	s.faultsLock.Lock()
	defer s.faultsLock.Unlock()
	faults := s.faults
	s.faults = nil

	var failures []string
	for _, fault := range faults {
		if err := fault.endWithSession(); err != nil {
			failures = append(failures, err.Error())
		}
	}
	if len(failures) == 0 {
		return nil
	}
	return errors.New(strings.Join(failures, "; "))
}

// judgeAfterTests gives the verdicts that Close would give, because the shared session is never closed. A fault from
// Session.Inject may belong to any running test, so the last of them reports it. Active faults stay active.
func (s *Session) judgeAfterTests(t testing.TB) {
	s.faultsLock.Lock()
	defer s.faultsLock.Unlock()
	s.users++
	t.Cleanup(func() {
		s.faultsLock.Lock()
		defer s.faultsLock.Unlock()
		s.users--
		if s.users > 0 {
			return
		}
		for _, fault := range s.faults {
			result, err := fault.requestOutcome(false, false)
			if err == nil && result.Fails {
				err = result.problem()
			}
			verdict{failure: err}.report(t)
		}
		s.faults = nil
	})
}

func (f *Fault) endWithSession() error {
	if f.belongsToTest {
		// The test's cleanup reports the verdict, or else that the session has ended.
		f.finish(true)
		return nil
	}
	if err := f.storeOutcome(!f.hasLease, false); err != nil {
		return err
	}
	return f.takeVerdict().failure
}

func (s *Session) forget(fault *Fault) {
	for i, other := range s.faults {
		if other == fault {
			s.faults = append(s.faults[:i], s.faults[i+1:]...)
			return
		}
	}
}
