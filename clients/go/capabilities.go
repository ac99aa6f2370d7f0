package playdead

import "fmt"

// laterCapability covers "later" in an outcome request and "require-hits" in an injection.
const laterCapability = "later"

// neededCapabilities maps each capability that a request needs to its description.
func neededCapabilities(fields map[string]any) map[string]string {
	needed := map[string]string{}
	_, hasTargetGroups := fields["groups"].([][]map[string]any)
	if hasTargetGroups || fields["container"] != nil || fields["pod"] != nil || fields["pid"] != nil {
		needed["targets"] = "container, pod and pid targets"
	}
	if fields["flap"] != nil {
		needed["flap"] = "flapping"
	}
	if fields["scope"] != nil {
		needed["scope"] = "scoped faults"
	}
	if fields["do"] == "quorum" {
		needed["quorum"] = "waiting for a quorum"
	}
	if fields["do"] == "strict" {
		needed["strict"] = "PLAYDEAD_STRICT"
	}
	if fields["key"] != nil || fields["do"] == "outcome" {
		needed["outcomes"] = "fault outcomes"
	}
	return needed
}

// checkCapabilities fails if the binary is too old for the request. The caller holds s.lock.
func (s *Session) checkCapabilities(fields map[string]any) error {
	for capability, feature := range neededCapabilities(fields) {
		if err := s.loadCapabilities(); err != nil {
			return err
		}
		if !s.capabilities[capability] {
			return fmt.Errorf("the playdead binary is too old for %s in a session; upgrade it", feature)
		}
	}
	return nil
}

// hasCapability is false for a session that has ended, which the next request reports.
func (s *Session) hasCapability(name string) bool {
	s.lock.Lock()
	defer s.lock.Unlock()
	return s.loadCapabilities() == nil && s.capabilities[name]
}

// loadCapabilities queries the session once. The caller holds s.lock, or has not yet shared s.
func (s *Session) loadCapabilities() error {
	if s.capabilities != nil {
		return nil
	}
	var reply struct{ Capabilities []string }
	// Release cef9f62 replies with an error, and has none.
	if err := s.exchange(map[string]any{"do": "capabilities"}, &reply); s.process.hasStopped {
		return err
	}
	s.capabilities = map[string]bool{}
	for _, name := range reply.Capabilities {
		s.capabilities[name] = true
	}
	return nil
}
