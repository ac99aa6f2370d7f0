package playdead_test

import (
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"playdead"
)

func TestFlapInTheNamespaceOfAProcess(t *testing.T) {
	server, err := net.Listen("tcp", "127.0.0.9:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	address := server.Addr().String()
	connects := func() bool {
		conn, err := net.DialTimeout("tcp", address, 100*time.Millisecond)
		if err == nil {
			conn.Close()
		}
		return err == nil
	}
	fault := playdead.DeadHost(t, address, playdead.Pid(os.Getpid()), playdead.RequireHits(), playdead.Jitter(10),
		playdead.Flap(500*time.Millisecond, 500*time.Millisecond), playdead.JitterSeed(1), playdead.Cycles(10_000))
	for _, expected := range []bool{false, true, false} {
		eventually(t, "the fault flaps", func() bool { return connects() == expected })
	}
	fault.Heal()
	if text, err := playdead.Shared(t).Status(); text != "nothing is active\n" {
		t.Error(text, err)
	}
	_, err = playdead.Shared(t).Inject("dead-host", []string{address}, playdead.Cycles(3))
	if err == nil || !strings.Contains(err.Error(), "up") {
		t.Error(err)
	}
}
