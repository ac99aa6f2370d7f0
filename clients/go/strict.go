package playdead

import (
	"fmt"
	"os"
	"strings"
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
