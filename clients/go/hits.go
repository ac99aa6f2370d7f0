package playdead

import (
	"fmt"
	"reflect"
	"strings"
	"time"
)

// requireHitsField is read by this package and never sent to the session.
const requireHitsField = "require-hits"

// injectionTime is the time to allow between reading the counters of a fault and the commit of the next one.
const injectionTime = 2 * time.Second

// RequireHits fails the test if the fault matched no packets by the time it is healed, or if it ended early. Without it,
// the test only logs a warning. Outside tests, it makes Fault.Heal return the error.
func RequireHits() Option { return Field(requireHitsField, true) }

type counters struct {
	ToPeer    struct{ Packets int } `json:"to_peer"`
	FromPeer  struct{ Packets int } `json:"from_peer"`
	Dropped   struct{ Packets int }
	EarlyEnds []string `json:"early_ends"`
}

func (c counters) hits() int { return c.ToPeer.Packets + c.FromPeer.Packets }

func (f *Fault) counters() (result counters, err error) {
	err = f.session.Request(map[string]any{"do": "counters", "name": f.Name}, &result, f.target...)
	return result, err
}

// saveHits reads the counters, and returns whether the fault still exists. The caller holds faultsLock.
func (f *Fault) saveHits() (bool, error) {
	var packets []int
	err := f.session.Request(map[string]any{"do": "count", "name": f.Name, "heal": false}, &packets, f.target...)
	if err != nil {
		return false, err
	}
	if len(packets) != 2 {
		// A container or pod that restarts leaves the fault behind in its old namespace.
		if counters, err := f.counters(); err == nil {
			f.savedHits, f.earlyEnds = counters.hits(), counters.EarlyEnds
		}
		return false, nil
	}
	// A partition loses the counters of a share that is replaced.
	if hits := packets[0] + packets[1]; hits > f.savedHits {
		f.savedHits = hits
	}
	return true, nil
}

// end removes the fault. Only the first call returns a problem, which says why the fault may not have tested anything.
func (f *Fault) end() (problem, err error) {
	f.session.faultsLock.Lock()
	defer f.session.faultsLock.Unlock()
	if f.isHealed {
		return nil, nil
	}
	if f.session.active[f] {
		exists, countErr := f.saveHits()
		if err := f.session.Request(map[string]any{"do": "heal", "names": []string{f.Name}}, nil, f.target...); err != nil {
			return nil, err
		}
		delete(f.session.active, f)
		if countErr != nil {
			problem = fmt.Errorf("cannot count the packets that matched %s: %w", f.Name, countErr)
		} else if !exists {
			problem = fmt.Errorf("%s was removed by another process, so its hits are unknown", f.Name)
		}
	}
	f.isHealed = true
	if len(f.earlyEnds) > 0 {
		problem = fmt.Errorf("%s ended early: %s", f.Name, strings.Join(f.earlyEnds, "; "))
	} else if problem == nil && f.savedHits == 0 {
		problem = fmt.Errorf("%s matched no packet, so nothing was tested: check the address and the port, and "+
			"whether the traffic passes through this network namespace", f.Name)
	}
	return problem, nil
}

// commit injects a fault. The faults of this session that it removes keep their last count, and are not healed again.
func (s *Session) commit(fault *Fault) error {
	s.faultsLock.Lock()
	defer s.faultsLock.Unlock()
	atRisk := map[*Fault]bool{}
	for old := range s.active {
		if fault.mayRemove(old) {
			atRisk[old], _ = old.saveHits()
		}
	}
	if err := s.Request(fault.request, fault); err != nil {
		return err
	}
	for old := range s.active {
		if fault.hasNameOf(old) {
			delete(s.active, old)
		} else if atRisk[old] {
			if exists, err := old.saveHits(); err == nil && !exists {
				delete(s.active, old)
			}
		}
	}
	s.active[fault], fault.injectedAt = true, time.Now()
	return nil
}

// mayRemove reports whether injecting f may remove old. Every injection removes expired faults, and restarts an
// identical one.
func (f *Fault) mayRemove(old *Fault) bool {
	text, hasLease := old.request["for"].(string)
	// Syntax that only playdead knows counts as 0.
	lease, _ := time.ParseDuration(text)
	mayExpire := hasLease && time.Since(old.injectedAt)+injectionTime > lease
	return f.request["replace"] == true || f.request["replace-by-name"] == true || mayExpire ||
		f.hasFieldsOf(old, "kind", "peers", "groups")
}

// hasNameOf allows for names being local to a target.
func (f *Fault) hasNameOf(other *Fault) bool {
	return f.Name == other.Name && f.hasFieldsOf(other, "do") && f.hasFieldsOf(other, targetFields...)
}

func (f *Fault) hasFieldsOf(other *Fault, names ...string) bool {
	for _, name := range names {
		if !reflect.DeepEqual(f.request[name], other.request[name]) {
			return false
		}
	}
	return true
}
