package playdead

import (
	"errors"
	"fmt"
	"strings"
)

const requireHitsField = "require-hits"

// RequireHits is the default: the test fails if no program has hit the fault by its end, or if it ended early. Outside
// tests, Fault.Heal or Session.Close returns the error.
func RequireHits() Option { return Field(requireHitsField, true) }

// NoRequireHits only logs a warning for such a fault. PLAYDEAD_STRICT=1 in the environment overrides it.
func NoRequireHits() Option { return Field(requireHitsField, false) }

// outcome is the session's verdict on a fault. See docs/json.md.
type outcome struct {
	Name    string
	Active  bool
	Verdict string
	Fails   bool
	// Pending means that the fault is untested unless the program reads the close of a connection.
	Pending   bool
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

func (f *Fault) requestOutcome(heal, later bool) (result outcome, err error) {
	fields := map[string]any{"do": "outcome", "key": f.key, "heal": heal, "later": later}
	err = f.session.Request(fields, &result)
	return result, err
}

// read returns the final outcome if there is one. Otherwise it returns the outcome so far, and fails if the counters
// are incomplete. The caller holds faultsLock.
func (f *Fault) read() (outcome, error) {
	if f.healed != nil && !f.healed.Pending {
		return *f.healed, nil
	}
	result, err := f.requestOutcome(false, false)
	if err == nil && (result.Packets == nil || result.isRemoved() || result.Verdict == "lost") {
		err = result.problem()
	}
	return result, err
}
