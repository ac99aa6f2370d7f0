package playdead

import "testing"

// sessionField is not sent to the session.
const sessionField = "<session>"

// Connect starts a session with StartCommand, and closes it at the end of the test. Pass it to Using.
func Connect(t testing.TB, program string, arguments ...string) *Session {
	t.Helper()
	session, err := StartCommand(program, arguments...)
	check(t, err)
	t.Cleanup(func() {
		t.Helper()
		failure := session.endFaults()
		// Only the session knows the faults of raw requests.
		if err := session.Close(); failure == nil && session.process.isUntested() {
			failure = err
		}
		verdict{failure: failure}.report(t)
	})
	return session
}

// Using makes a function such as DeadHost use this session instead of the shared one. WaitForQuorum runs the session's
// command a second time.
func Using(session *Session) Option { return Field(sessionField, session) }

// selectedSession returns the session of the last Using, or nil.
func selectedSession(options []Option) *Session {
	fields := map[string]any{}
	for _, option := range options {
		option(fields)
	}
	session, _ := fields[sessionField].(*Session)
	return session
}

func sessionFor(t testing.TB, options []Option) *Session {
	t.Helper()
	if session := selectedSession(options); session != nil {
		return session
	}
	return Shared(t)
}

// startLike starts a session with the command of another, or with the default command if that is nil.
func startLike(other *Session) (*Session, error) {
	if other == nil {
		return Start()
	}
	return StartCommand(other.process.command.Args[0], other.process.command.Args[1:]...)
}
