package playdead_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"playdead"
)

func writeFile(t testing.TB, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
}

// hit sends a packet from the client to the server, which the fault must match.
func hit(t testing.TB, client string, fault *playdead.TestFault) {
	t.Helper()
	exec.Command("ip", "netns", "exec", client, "ping", "-c1", "-W0.1", "10.0.0.2").Run()
	if fault.Hits() == 0 {
		t.Fatal("no packet matched")
	}
}

// expectEarlyEnd runs a test whose fault "db" ends early, which must fail it only with RequireHits. In the reason,
// SERVER stands for the server's namespace.
func expectEarlyEnd(t *testing.T, reason string, test func(t testing.TB, client, server string, options ...playdead.Option)) {
	optional := playdead.NoRequireHits()
	for prefix, option := range map[string]playdead.Option{"error": playdead.RequireHits(), "log: warning": optional} {
		t.Run(prefix, func(t *testing.T) {
			client, server := hosts(t)
			expected := prefix + ": db ended early: " + strings.ReplaceAll(reason, "SERVER", server)
			expectReport(t, expected, func(t testing.TB) { test(t, client, server, playdead.Name("db"), option) })
			if text := status(t, client) + status(t, server); text != "nothing is active\nnothing is active\n" {
				t.Error(text)
			}
		})
	}
}

func TestPartitionWithAHealedShare(t *testing.T) {
	reason := "another process removed the rules"
	expectEarlyEnd(t, reason, func(t testing.TB, client, server string, options ...playdead.Option) {
		partition := playdead.Partition(t, [][]string{{client}, {server}}, append(options, playdead.For(time.Hour))...)
		hit(t, client, partition)
		// The share of the server keeps the hits.
		run(t, "playdead", "heal", "db", "--no-require-hits", "--netns", client)
		if _, err := partition.Fault.Hits(); err == nil {
			t.Fatal("Hits returned an incomplete count")
		}
	})
}

func TestPartitionWithARecreatedNamespace(t *testing.T) {
	reason := "SERVER restarted with a new network namespace"
	expectEarlyEnd(t, reason, func(t testing.TB, client, server string, options ...playdead.Option) {
		hit(t, client, playdead.Partition(t, [][]string{{client}, {server}}, options...))
		run(t, "ip", "netns", "delete", server)
		run(t, "ip", "netns", "add", server)
	})
}

func TestFlushedTable(t *testing.T) {
	reason := "another process removed some of the rules"
	expectEarlyEnd(t, reason, func(t testing.TB, client, _ string, options ...playdead.Option) {
		hit(t, client, playdead.DeadHost(t, "10.0.0.2", append(options, playdead.Netns(client), playdead.For(time.Hour))...))
		run(t, "ip", "netns", "exec", client, "sh", "-c", "nft list tables | sed 's/^/flush /' | nft -f -")
	})
}

func TestMovedHostName(t *testing.T) {
	reason := "primary moved from 10.0.0.2 to 10.0.0.3"
	expectEarlyEnd(t, reason, func(t testing.TB, client, _ string, options ...playdead.Option) {
		directory := filepath.Join("/etc/netns", client)
		run(t, "mkdir", "-p", directory)
		t.Cleanup(func() { os.RemoveAll(directory) })
		writeFile(t, filepath.Join(directory, "hosts"), "10.0.0.2 primary\n")
		hit(t, client, playdead.DeadHost(t, "primary", append(options, playdead.Netns(client))...))
		writeFile(t, filepath.Join(directory, "hosts"), "10.0.0.3 primary\n")
	})
}

func TestIdenticalFaultsOfTwoTestsAreSeparate(t *testing.T) {
	first := playdead.DeadHost(t, discard, playdead.RequireHits())
	t.Run("second", func(t *testing.T) {
		playdead.DeadHost(t, discard, playdead.RequireHits())
		send(t, 1)
	})
	send(t, 2)
	if hits := first.Hits(); hits != 3 {
		t.Error(hits)
	}
}

func TestIdenticalLeasedFaultsOfTwoTestsAreSeparate(t *testing.T) {
	first := playdead.DeadHost(t, discard, playdead.For(time.Hour), playdead.NoRequireHits())
	t.Run("second", func(t *testing.T) { playdead.DeadHost(t, discard, playdead.For(time.Hour), playdead.NoRequireHits()) })
	send(t, 2)
	if hits := first.Hits(); hits != 2 {
		t.Error(hits)
	}
}

func TestIdenticalPartitionsOfTwoTestsAreSeparate(t *testing.T) {
	client, server := hosts(t)
	groups := [][]string{{client}, {server}}
	first := playdead.Partition(t, groups, playdead.NoRequireHits())
	t.Run("second", func(t *testing.T) { playdead.Partition(t, groups, playdead.NoRequireHits()) })
	hit(t, client, first)
}

func TestIdenticalFaultRestartsWithALeaseOrOutsideTests(t *testing.T) {
	old := playdead.DeadHost(t, discard, playdead.For(time.Hour), playdead.NoRequireHits())
	if successor := playdead.DeadHost(t, discard, playdead.For(time.Hour), playdead.NoRequireHits()); successor.Name != old.Name {
		t.Error(old.Name, successor.Name)
	}
	if err := old.Fault.Renew(time.Minute); err == nil || !strings.Contains(err.Error(), "has ended") {
		t.Error(err)
	}
	held := playdead.DeadHost(t, "127.0.0.10", playdead.NoRequireHits())
	successor, err := playdead.Shared(t).Inject("dead-host", []string{"127.0.0.10"}, playdead.NoRequireHits())
	if err != nil {
		t.Fatal(err)
	}
	if err := successor.Heal(); err != nil || successor.Name != held.Name {
		t.Error(err, held.Name, successor.Name)
	}
}

func TestLostFaultFailsWithoutRequireHits(t *testing.T) {
	reply := `{"ok":{"version":"0.8.0","verdict":"lost","fails":true,"packets":[1,1],"problems":["stalled"]}}`
	directory := t.TempDir()
	writeFile(t, filepath.Join(directory, "playdead"), "#!/bin/sh\nwhile read -r request; do echo '"+reply+"'; done\n")
	t.Setenv("PATH", directory)
	session, err := playdead.Start()
	if err != nil {
		t.Fatal(err)
	}
	defer session.Close()
	fault, err := session.Inject("dead-host", []string{discard}, playdead.NoRequireHits())
	if err != nil {
		t.Fatal(err)
	}
	_, hitsErr := fault.Hits()
	for _, err := range []error{hitsErr, fault.Heal()} {
		if err == nil || err.Error() != "stalled" {
			t.Error(err)
		}
	}
}
