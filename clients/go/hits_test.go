package playdead_test

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"playdead"
)

// recorder collects what the package reports to a test.
type recorder struct {
	testing.TB
	lines []string
}

func (r *recorder) Log(args ...any)   { r.lines = append(r.lines, "log: "+fmt.Sprintln(args...)) }
func (r *recorder) Error(args ...any) { r.lines = append(r.lines, "error: "+fmt.Sprintln(args...)) }

// expectReport runs a subtest that must report one line with this prefix, or nothing if the prefix is empty.
func expectReport(t *testing.T, prefix string, test func(t testing.TB)) {
	t.Helper()
	var r recorder
	t.Run("", func(t *testing.T) {
		r.TB = t
		test(&r)
	})
	report := strings.Join(r.lines, "")
	if len(r.lines) > 1 || !strings.HasPrefix(report, prefix) || (prefix == "" && report != "") {
		t.Errorf("expected %q, got %q", prefix, report)
	}
}

const discard = "127.0.0.9:9"

func send(t testing.TB, packets int) {
	t.Helper()
	for i := 0; i < packets; i++ {
		conn, err := net.Dial("udp", discard)
		if err != nil {
			t.Fatal(err)
		}
		// The fault may make this fail.
		conn.Write([]byte("x"))
		conn.Close()
	}
}

func TestFaultWithoutHitsWarnsOrFails(t *testing.T) {
	name, required := playdead.Name("db"), playdead.RequireHits()
	expectReport(t, "log: warning: db matched no packet", func(t testing.TB) {
		playdead.DeadHost(t, discard, name, playdead.NoRequireHits())
	})
	expectReport(t, "error: db matched no packet", func(t testing.TB) { playdead.DeadHost(t, discard, name) })
	expectReport(t, "error: db matched no packet", func(t testing.TB) { playdead.DeadHost(t, discard, name, required) })
	expectReport(t, "error: db matched no packet", func(t testing.TB) {
		playdead.DeadHost(t, discard, name, required).Heal()
		send(t, 1)
	})
	expectReport(t, "", func(t testing.TB) {
		playdead.DeadHost(t, discard, name, required)
		send(t, 1)
	})
	expectReport(t, "error: db was removed by another process", func(t testing.TB) {
		playdead.DeadHost(t, discard, name, required, playdead.For(time.Hour))
		run(t, "playdead", "heal", "db", "--no-require-hits")
	})
	fault, err := playdead.Shared(t).Inject("dead-host", []string{discard}, name, required)
	if err != nil {
		t.Fatal(err)
	}
	if err := fault.Heal(); err == nil || !strings.Contains(err.Error(), "matched no packet") {
		t.Error(err)
	}
}

func TestReplacedFaultKeepsItsHits(t *testing.T) {
	for _, name := range []string{"old", "new"} {
		expectReport(t, "", func(t testing.TB) {
			old := playdead.DeadHost(t, discard, playdead.Name("old"), playdead.RequireHits())
			send(t, 2)
			successor := playdead.DeadHost(t, discard, playdead.Name(name), playdead.Field("replace", true))
			old.Heal()
			send(t, 3)
			successor.Heal()
			if old.Hits() != 2 || successor.Hits() != 3 {
				t.Fatal(old.Hits(), successor.Hits())
			}
		})
	}
}

func TestExpiredFaultSurvivesTheNextInjection(t *testing.T) {
	// Its count is known, although the second injection deletes its table.
	expectReport(t, "error: old matched no packet", func(t testing.TB) {
		playdead.DeadHost(t, "127.0.0.10", playdead.Name("old"), playdead.For(time.Millisecond))
		eventually(t, "the fault expires", func() bool {
			return strings.Contains(run(t, "playdead", "status", "--json"), `"left_ms":0`)
		})
		playdead.DeadHost(t, discard)
		send(t, 1)
	})
}
