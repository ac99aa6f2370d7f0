package playdead_test

import (
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"playdead"
)

func startSession(t testing.TB) *playdead.Session {
	t.Helper()
	session, err := playdead.Start()
	if err != nil {
		t.Fatal(err)
	}
	return session
}

func injectRequired(t testing.TB, session *playdead.Session, options ...playdead.Option) *playdead.Fault {
	t.Helper()
	fault, err := session.Inject("dead-host", []string{discard}, append(options, playdead.Name("db"), playdead.RequireHits())...)
	if err != nil {
		t.Fatal(err)
	}
	return fault
}

func reportError(t testing.TB, err error) {
	if err != nil {
		t.Error(err)
	}
}

// Each ending injects the fault "db" with RequireHits, and runs work under it.
var endings = map[string]func(t testing.TB, work func()){
	"cleanup": func(t testing.TB, work func()) {
		playdead.DeadHost(t, discard, playdead.Name("db"), playdead.RequireHits())
		work()
	},
	"deferred Heal": func(t testing.TB, work func()) {
		defer playdead.DeadHost(t, discard, playdead.Name("db"), playdead.RequireHits()).Heal()
		work()
	},
	"replacement": func(t testing.TB, work func()) {
		playdead.DeadHost(t, discard, playdead.Name("db"), playdead.RequireHits())
		work()
		playdead.DeadProcess(t, discard, playdead.Field("replace", true))
		send(t, 1)
	},
	"Close before the cleanup": func(t testing.TB, work func()) {
		session := startSession(t)
		defer session.Close()
		playdead.DeadHost(t, discard, playdead.Using(session), playdead.Name("db"), playdead.RequireHits())
		work()
	},
	"cleanup of Connect": func(t testing.TB, work func()) {
		injectRequired(t, playdead.Connect(t, "playdead", "session"))
		work()
	},
	"Close": func(t testing.TB, work func()) {
		session := startSession(t)
		t.Cleanup(func() { session.Close() })
		injectRequired(t, session)
		work()
		reportError(t, session.Close())
	},
	"Heal and Close": func(t testing.TB, work func()) {
		session := startSession(t)
		t.Cleanup(func() { session.Close() })
		fault := injectRequired(t, session)
		work()
		reportError(t, fault.Heal())
		reportError(t, session.Close())
	},
}

func TestEveryEndingGivesTheVerdictUnlessTheTestIsSkipped(t *testing.T) {
	for name, ending := range endings {
		t.Run(name, func(t *testing.T) {
			expectReport(t, "", func(t testing.TB) { ending(t, func() { send(t, 1) }) })
			expectReport(t, "error: db matched no packets", func(t testing.TB) { ending(t, func() {}) })
			expectReport(t, "", func(t testing.TB) { ending(t, t.SkipNow) })
		})
	}
}

func TestCloseJudgesALeasedFaultAndLeavesItActive(t *testing.T) {
	session := startSession(t)
	injectRequired(t, session, playdead.For(time.Hour))
	if err := session.Close(); err == nil || !strings.Contains(err.Error(), "db matched no packets") {
		t.Error(err)
	}
	if output := run(t, "playdead", "heal", "db", "--no-require-hits"); !strings.Contains(output, "healed db") {
		t.Error(output)
	}
}

// A goroutine of the shared session would fail goleak and hang testing/synctest.
func TestSessionStartsNoGoroutine(t *testing.T) {
	if os.Getenv("FIRST_SESSION") == "" {
		test := exec.Command(os.Args[0], "-test.run", t.Name())
		test.Env = append(os.Environ(), "FIRST_SESSION=1")
		if output, err := test.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, output)
		}
		return
	}
	before := runtime.NumGoroutine()
	playdead.DeadHost(t, discard, playdead.NoRequireHits()).Heal()
	if after := runtime.NumGoroutine(); after != before {
		t.Errorf("%d goroutines became %d", before, after)
	}
}

func TestSessionNeedsNoTemporaryDirectory(t *testing.T) {
	t.Setenv("TMPDIR", "/no/such/directory")
	session := startSession(t)
	defer session.Close()
	if _, err := session.Status(); err != nil {
		t.Error(err)
	}
}
