package playdead_test

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"playdead"
)

// strictCase is a test that uses its peer only if it is sound.
type strictCase struct {
	*testing.T
	isSound bool
	// hits is NoRequireHits, or an option that does nothing.
	hits playdead.Option
}

func (c strictCase) work() {
	if c.isSound {
		send(c, 1)
	}
}

func (c strictCase) must(err error) {
	if err != nil {
		c.Fatal(err)
	}
}

// connect drops the variable, as sudo and ssh do.
func (c strictCase) connect() *playdead.Session {
	return playdead.Connect(c, "env", "-u", "PLAYDEAD_STRICT", "playdead", "session")
}

func (c strictCase) inject(session *playdead.Session, peer string) *playdead.Fault {
	fault, err := session.Inject("dead-process", []string{peer}, c.hits)
	c.must(err)
	return fault
}

// idleConnection returns its server, and a function that reads its EOF.
func (c strictCase) idleConnection() (string, func()) {
	server, err := net.Listen("tcp", "127.0.0.9:0")
	c.must(err)
	conn, err := net.Dial("tcp", server.Addr().String())
	c.must(err)
	accepted, err := server.Accept()
	c.must(err)
	c.Cleanup(func() { conn.Close(); accepted.Close(); server.Close() })
	return server.Addr().String(), func() {
		if c.isSound {
			conn.SetDeadline(time.Now().Add(time.Minute))
			_, err := io.ReadAll(conn)
			c.must(err)
		}
	}
}

var strictEndings = map[string]func(c strictCase){
	"cleanup": func(c strictCase) {
		playdead.DeadHost(c, discard, c.hits)
		c.work()
	},
	"Heal": func(c strictCase) {
		defer playdead.DeadHost(c, discard, playdead.Using(c.connect()), c.hits).Heal()
		c.work()
	},
	"replacement": func(c strictCase) {
		playdead.DeadHost(c, discard, c.hits)
		c.work()
		playdead.DeadProcess(c, discard, playdead.Field("replace", true))
		send(c, 1)
	},
	"flap": func(c strictCase) {
		playdead.DeadHost(c, discard, playdead.Flap(time.Second, time.Minute), c.hits)
		c.work()
	},
	"partition": func(c strictCase) {
		client, server := hosts(c.T)
		fault := playdead.Partition(c, [][]string{{client}, {server}}, c.hits)
		if c.isSound {
			hit(c, client, fault)
		}
	},
	"read after Heal": func(c strictCase) {
		peer, read := c.idleConnection()
		playdead.DeadProcess(c, peer, c.hits).Heal()
		read()
	},
	"plain Heal": func(c strictCase) {
		session := startSession(c)
		defer session.Close()
		fault := c.inject(session, discard)
		c.work()
		c.must(fault.Heal())
	},
	"plain Close": func(c strictCase) {
		session := startSession(c)
		c.inject(session, discard)
		c.work()
		c.must(session.Close())
	},
	"read before plain Heal": func(c strictCase) {
		peer, read := c.idleConnection()
		session := startSession(c)
		defer session.Close()
		fault := c.inject(session, peer)
		read()
		c.must(fault.Heal())
	},
	"never healed in Shared": func(c strictCase) {
		c.inject(playdead.Shared(c), discard)
		c.Run("", func(t *testing.T) { playdead.Shared(t) })
		c.work()
	},
	"read before Heal in Shared": func(c strictCase) {
		peer, read := c.idleConnection()
		fault := c.inject(playdead.Shared(c), peer)
		read()
		c.must(fault.Heal())
	},
	"raw request": func(c strictCase) {
		c.must(c.connect().Request(map[string]any{"do": "inject", "kind": "dead-host", "peers": []string{discard}}, nil, c.hits))
		c.work()
	},
}

// Each case has its own process, because the shared session reads the variable once.
func TestOnlyAnEmptyTestFailsUnlessItOptsOut(t *testing.T) {
	if ending := strictEndings[os.Getenv("ENDING")]; ending != nil {
		hits := func(map[string]any) {}
		if os.Getenv("OPTS_OUT") == "true" {
			hits = playdead.NoRequireHits()
		}
		ending(strictCase{t, os.Getenv("IS_SOUND") == "true", hits})
		return
	}
	for name := range strictEndings {
		for _, row := range []struct {
			value                   string
			optsOut, isSound, fails bool
		}{
			{"", false, false, true},
			{"", false, true, false},
			{"0", true, false, false},
			{"1", true, false, true},
			{"Yes", true, true, false},
		} {
			test := exec.Command(os.Args[0], "-test.run", t.Name())
			test.Env = append(os.Environ(), "ENDING="+name, "PLAYDEAD_STRICT="+row.value, fmt.Sprint("IS_SOUND=", row.isSound),
				fmt.Sprint("OPTS_OUT=", row.optsOut))
			output, err := test.CombinedOutput()
			if (err != nil) != row.fails || strings.Contains(string(output), "matched no packets") != row.fails {
				t.Errorf("%s, %+v: %v: %s", name, row, err, output)
			}
			eventually(t, "the session has healed", func() bool {
				return !strings.Contains(run(t, "playdead", "status"), "127.0.0.9")
			})
		}
	}
}

func TestStrictCommand(t *testing.T) {
	for packets, report := range []string{"error: db matched no packets", ""} {
		expectReport(t, report, func(t testing.TB) {
			session := playdead.Connect(t, "playdead", "session", "--strict")
			playdead.DeadHost(t, discard, playdead.Using(session), playdead.Name("db"), playdead.NoRequireHits())
			send(t, packets)
		})
	}
}

func TestStrictRejectsABadValue(t *testing.T) {
	t.Setenv("PLAYDEAD_STRICT", "2")
	_, err := playdead.StartCommand("sh", "-c", pendingSession, os.DevNull, testedReply)
	if err == nil || !strings.Contains(err.Error(), "invalid PLAYDEAD_STRICT") {
		t.Error(err)
	}
}
