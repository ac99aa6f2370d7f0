package playdead

import (
	"errors"
	"fmt"
	"strings"
)

// requireHitsField is sent with the outcome request instead of the injection.
const requireHitsField = "require-hits"

// RequireHits fails the test if the fault matched no packets by the time it is healed, or if it ended early. Without it,
// the test only logs a warning. Outside tests, it makes Fault.Heal return the error.
func RequireHits() Option { return Field(requireHitsField, true) }

// outcome is the session's verdict on a fault. See docs/session.md.
type outcome struct {
	Name      string
	Active    bool
	Verdict   string
	Fails     bool
	Problems  []string
	Packets   *[2]int
	Dropped   struct{ Packets int }
	Contacted []Contact
	EarlyEnds []struct{ Cause string } `json:"early_ends"`
}

func (o outcome) hits() int {
	if o.Packets == nil {
		return 0
	}
	return o.Packets[0] + o.Packets[1]
}

// isRemoved reports whether another process has removed the fault from any namespace.
func (o outcome) isRemoved() bool {
	for _, end := range o.EarlyEnds {
		if end.Cause == "removed" || end.Cause == "replaced" {
			return true
		}
	}
	return false
}

// problem returns why the fault may not have tested anything, or nil.
func (o outcome) problem() error {
	if o.Verdict == "tested" {
		return nil
	}
	if o.Packets == nil && o.isRemoved() {
		return fmt.Errorf("%s was removed by another process, so its hits are unknown", o.Name)
	}
	return errors.New(strings.Join(o.Problems, "; "))
}

func (f *Fault) requestOutcome(heal bool) (result outcome, err error) {
	fields := map[string]any{"do": "outcome", "key": f.key, "heal": heal, requireHitsField: f.requiresHits}
	err = f.session.Request(fields, &result)
	return result, err
}

// read returns the final outcome of a healed fault. Otherwise it returns the outcome so far, and fails if the counters
// are incomplete. The caller holds faultsLock.
func (f *Fault) read() (outcome, error) {
	if f.final != nil {
		return *f.final, nil
	}
	result, err := f.requestOutcome(false)
	if err == nil && (result.Packets == nil || result.isRemoved() || result.Verdict == "lost") {
		err = result.problem()
	}
	return result, err
}

// end removes the fault. Only the first call returns a warning, or a failure that must fail the test.
func (f *Fault) end() (warning, failure, err error) {
	f.session.faultsLock.Lock()
	defer f.session.faultsLock.Unlock()
	if f.final != nil {
		return nil, nil, nil
	}
	result, err := f.requestOutcome(true)
	if err != nil {
		return nil, nil, err
	}
	f.final = &result
	if result.Fails {
		return nil, result.problem(), nil
	}
	return result.problem(), nil, nil
}
