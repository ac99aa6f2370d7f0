package playdead_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"playdead"
)

// pendingSession takes an event file and the final reply. The first outcome with "later" is pending.
const pendingSession = `
later='{"verdict":"untested","fails":true,"pending":true,"packets":[0,0],"problems":["too early"]}'
while read -r request; do
  case $request in
    *capabilities*) reply='{"version":"0.8.0"}' ;;
    *'"inject"'*'"require-hits":false'*) echo optional >>"$0"; reply={} ;;
    *'"inject"'*) reply={} ;;
    *'"later":true'*) echo later >>"$0"; reply=$later; later=$1 ;;
    *'"heal":true'*) echo heal >>"$0"; reply=$1 ;;
    *) echo read >>"$0"; reply=$1 ;;
  esac
  echo "{\"ok\":$reply}"
done`

const (
	testedReply   = `{"verdict":"tested","packets":[0,1]}`
	untestedReply = `{"verdict":"untested","fails":true,"packets":[0,0],"problems":["db matched no packets"]}`
)

type scriptedTest func(t testing.TB, session *playdead.Session, log func(event string))

// expectEvents runs a test once with each final reply, and compares the order of its requests and events.
func expectEvents(t *testing.T, expected string, test scriptedTest) {
	t.Helper()
	for reply, report := range map[string]string{testedReply: "", untestedReply: "error: db matched no packets"} {
		path := filepath.Join(t.TempDir(), "events")
		file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
		if err != nil {
			t.Fatal(err)
		}
		expectReport(t, report, func(t testing.TB) {
			session := playdead.Connect(t, "sh", "-c", pendingSession, path, reply)
			test(t, session, func(event string) { fmt.Fprintln(file, event) })
		})
		file.Close()
		if events := strings.Join(strings.Fields(run(t, "cat", path)), " "); events != expected {
			t.Errorf("expected %q, got %q", expected, events)
		}
	}
}

func TestPendingVerdictIsGivenBeforeTheOtherCleanups(t *testing.T) {
	expectEvents(t, "later read returned later cleanup", func(t testing.TB, session *playdead.Session, log func(string)) {
		fault := playdead.DeadProcess(t, discard, playdead.Using(session), playdead.RequireHits())
		t.Cleanup(func() { log("cleanup") })
		fault.Heal()
		fault.Heal()
		fault.Hits()
		log("returned")
	})
}

func TestFaultThatTheCleanupHealsIsJudgedAtOnce(t *testing.T) {
	expectEvents(t, "later later cleanup", func(t testing.TB, session *playdead.Session, log func(string)) {
		t.Cleanup(func() { log("cleanup") })
		playdead.DeadProcess(t, discard, playdead.Using(session), playdead.RequireHits())
	})
}

func TestCloseAsksAgainForAPendingVerdict(t *testing.T) {
	expectEvents(t, "later later closed", func(t testing.TB, session *playdead.Session, log func(string)) {
		playdead.DeadProcess(t, discard, playdead.Using(session), playdead.RequireHits()).Heal()
		reportError(t, session.Close())
		log("closed")
	})
}

func TestFaultOutsideATestIsJudgedByHeal(t *testing.T) {
	expectEvents(t, "heal", func(t testing.TB, session *playdead.Session, _ func(string)) {
		reportError(t, injectRequired(t, session).Heal())
	})
}

func TestNoRequireHitsIsSentWithTheInjection(t *testing.T) {
	expectEvents(t, "optional later later", func(t testing.TB, session *playdead.Session, _ func(string)) {
		playdead.DeadProcess(t, discard, playdead.Using(session), playdead.NoRequireHits())
	})
}
