package playdead_test

import (
	"strings"
	"testing"
	"time"

	"playdead"
)

func TestUsingInjectsInTheNamespaceOfTheCommand(t *testing.T) {
	client, _ := hosts(t)
	session := playdead.Connect(t, "ip", "netns", "exec", client, "playdead", "session")
	fault := playdead.DeadHost(t, "10.0.0.2", playdead.Using(session), playdead.Name("elsewhere"), playdead.NoRequireHits())
	if there := status(t, client); !strings.Contains(there, "elsewhere") {
		t.Error(there)
	}
	if here, err := playdead.Shared(t).Status(); err != nil || strings.Contains(here, "elsewhere") {
		t.Error(here, err)
	}
	if _, err := playdead.Shared(t).Inject("dead-host", []string{"10.0.0.2"}, playdead.Using(session)); err == nil {
		t.Error("the shared session took a fault for another session")
	}
	fault.Heal()
	probe(t, client, "dead-process")
}

// fatalRecorder keeps the message of Fatal, and leaves the caller with a panic.
type fatalRecorder struct {
	testing.TB
	failure error
}

func (r *fatalRecorder) Fatal(args ...any) {
	r.failure = args[0].(error)
	panic(r)
}

func TestWaitForQuorumRunsTheCommandAgain(t *testing.T) {
	replies := `read line; echo '{"ok":{"version":"0.8.0"}}'; read line && echo '{"error":"from the command"}'`
	session, recorder := playdead.Connect(t, "sh", "-c", replies), &fatalRecorder{TB: t}
	defer func() {
		if recover() != recorder || recorder.failure.Error() != "from the command" {
			t.Error(recorder.failure)
		}
	}()
	playdead.WaitForQuorum(recorder, time.Second, playdead.Nodes("nodes.toml"), playdead.Using(session))
}

func TestStartCommandReportsACommandThatIsNoSession(t *testing.T) {
	for script, expected := range map[string]string{
		"echo no such image >&2; exit 125": "(exit status 125): no such image",
		"playdead session </dev/null":      "docker run -i",
		"read line; echo Welcome":          "is not a reply",
	} {
		if _, err := playdead.StartCommand("sh", "-c", script); err == nil || !strings.Contains(err.Error(), expected) {
			t.Errorf("%s: %v", script, err)
		}
	}
	if _, err := playdead.StartCommand("no-such-program"); err == nil || !strings.Contains(err.Error(), "no-such-program") {
		t.Error(err)
	}
}
