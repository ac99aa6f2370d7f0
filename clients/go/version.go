package playdead

import (
	"errors"
	"fmt"
)

// minimumVersion is the oldest binary that this package accepts. The Python client and the Ansible module have the
// same one.
const minimumVersion = "0.8.0"

const exitUsage = 2

// checkVersion queries the session until it has passed once. The caller holds s.lock, or has not yet shared s.
func (s *Session) checkVersion() error {
	if s.isVersionChecked {
		return nil
	}
	var reply struct{ Version string }
	err := s.exchange(map[string]any{"do": "capabilities"}, &reply)
	var refusal requestError
	isUnknownRequest := errors.As(err, &refusal) && refusal.code == exitUsage
	if err != nil && !isUnknownRequest {
		return err
	}

	if isOlder(reply.Version, minimumVersion) {
		binary := "the playdead binary"
		if reply.Version != "" {
			binary = "playdead " + reply.Version
		}
		return fmt.Errorf("%s is too old for this Go package; install playdead %s or later", binary, minimumVersion)
	}
	s.isVersionChecked = true
	return nil
}

func isOlder(version, other string) bool {
	numbers := versionNumbers(version)
	for i, number := range versionNumbers(other) {
		if numbers[i] != number {
			return numbers[i] < number
		}
	}
	return false
}

// versionNumbers ignores a suffix such as "-rc1". It returns zeros for text that is not a version.
func versionNumbers(version string) (numbers [3]int) {
	fmt.Sscanf(version, "%d.%d.%d", &numbers[0], &numbers[1], &numbers[2])
	return numbers
}
