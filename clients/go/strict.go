package playdead

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// isStrict reports whether the environment or the session's arguments turn the strict switch on.
func isStrict(arguments []string) (bool, error) {
	switch value := os.Getenv("PLAYDEAD_STRICT"); strings.ToLower(value) {
	case "1", "true", "yes", "on":
		return true, nil
	case "", "0", "false", "no", "off":
	default:
		return false, fmt.Errorf("invalid PLAYDEAD_STRICT %q; use 1 or 0", value)
	}
	for _, argument := range arguments {
		if argument == "--strict" {
			return true, nil
		}
	}
	return false, nil
}

// sendStrict passes the switch to a new session, because sudo, ssh and docker drop the variable.
func sendStrict(s *Session) (*Session, error) {
	if !s.isStrict {
		return s, nil
	}
	if err := s.Request(map[string]any{"do": "strict"}, nil); err != nil {
		s.process.stop()
		return nil, err
	}
	return s, nil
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
			result, err := fault.read()
			if err == nil {
				err = result.problem()
			}
			verdict{failure: err}.report(t)
		}
		s.faults = nil
	})
}
