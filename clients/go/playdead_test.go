package playdead_test

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"playdead"
)

const connectHosts = `set -e
for name in $0 $1; do ip netns add $name; ip -n $name link set lo up; done
ip -n $0 link add eth0 type veth peer name eth0 netns $1
ip -n $0 addr add 10.0.0.1/24 dev eth0
ip -n $1 addr add 10.0.0.2/24 dev eth0
for name in $0 $1; do ip -n $name link set eth0 up; done`

// hosts makes two network namespaces, at 10.0.0.1 and 10.0.0.2, and returns their names.
func hosts(t *testing.T) (client, server string) {
	client, server = fmt.Sprintf("go-%d-client", os.Getpid()), fmt.Sprintf("go-%d-server", os.Getpid())
	t.Cleanup(func() { exec.Command("sh", "-c", "ip netns delete $0; ip netns delete $1", client, server).Run() })
	if output, err := exec.Command("sh", "-c", connectHosts, client, server).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	return client, server
}

// probe ends the test unless a port of the server, on which nobody listens, looks as expected to the client. After a dead host
// the client's kernel may give up one more time on finding the neighbour.
func probe(t *testing.T, client, expected string) {
	t.Helper()
	only := playdead.Field("only", []string{"connect"})
	look := func() error {
		return playdead.Shared(t).Probe("10.0.0.2:80", expected, playdead.Netns(client), only)
	}
	if look() == nil {
		return
	}
	if err := look(); err != nil {
		t.Fatal(err)
	}
}

func status(t *testing.T, netns string) string {
	t.Helper()
	text, err := playdead.Shared(t).Status(playdead.Netns(netns))
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func TestFaultEndsWithItsTest(t *testing.T) {
	client, server := hosts(t)
	netns := playdead.Netns(client)
	t.Run("dead host", func(t *testing.T) {
		fault := playdead.DeadHost(t, "10.0.0.2", netns)
		playdead.DeadHost(t, "10.0.0.2", playdead.Netns(server), playdead.NoRequireHits()).Heal()
		probe(t, client, "dead-host")
		if fault.Hits() == 0 {
			t.Fatal("no packet matched")
		}
		fault.Heal()
		probe(t, client, "dead-process")
	})
	t.Run("partition", func(t *testing.T) {
		partition := playdead.Partition(t, [][]string{{client}, {server}}, playdead.For(time.Minute))
		partition.Renew(time.Hour)
		probe(t, client, "dead-host")
		if partition.Hits() == 0 || !strings.Contains(status(t, server), "in 59 min") {
			t.Fatal(status(t, server))
		}
	})
	t.Run("slow", func(t *testing.T) {
		fault := playdead.Slow(t, "10.0.0.2", playdead.SlowLink{Delay: 50 * time.Millisecond, MTU: 500}, netns)
		exec.Command("ip", "netns", "exec", client, "ping", "-c1", "-s1000", "-W0.1", "10.0.0.2").Run()
		start := time.Now()
		if err := exec.Command("ip", "netns", "exec", client, "ping", "-c1", "10.0.0.2").Run(); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(start); took < 100*time.Millisecond || fault.Dropped() != 1 || fault.Hits() < 3 {
			t.Fatalf("took %v, dropped %d, matched %d", took, fault.Dropped(), fault.Hits())
		}
		playdead.Slow(t, "10.0.0.3", playdead.SlowLink{Delay: time.Second, DelayJitter: 1500 * time.Microsecond,
			Rate: 64_000, Reorder: 5, Duplicate: 1, Corrupt: 0.1}, netns, playdead.NoRequireHits())
		options := "delay=1s,delay-jitter=1500us,rate=64kbit,reorder=5%,duplicate=1%,corrupt=0.1%"
		if text := status(t, client); !strings.Contains(text, options) {
			t.Fatal(text)
		}
	})
	t.Run("other kinds", func(t *testing.T) {
		playdead.DeadProcess(t, "10.0.0.3:80", netns, playdead.Name("all-options"), playdead.For(time.Minute),
			playdead.With("10.0.0.1"), playdead.Except("10.0.0.1:22"), playdead.Direction("to"), playdead.Proto("tcp"),
			playdead.Connections("new"), playdead.ConnectsTo("5432", "8000-8010"), playdead.NoRequireHits())
		playdead.HungProcess(t, "10.0.0.4:80", netns, playdead.NoRequireHits())
		playdead.Hush(t, "10.0.0.5:80", netns, playdead.Except(), playdead.NoRequireHits())
		playdead.Unreachable(t, "10.0.0.6", netns, playdead.NoRequireHits())
		playdead.Lossy(t, "10.0.0.7", 2.5, netns, playdead.NoRequireHits())
		playdead.Rebooted(t, "10.0.0.8", netns, playdead.NoRequireHits())
		text := status(t, client)
		for _, expected := range []string{"all-options", "only to the peer", "with 10.0.0.1/32 except 10.0.0.1:22",
			"hung-process", "hush", "unreachable host", "lossy 2.50%", "rebooted"} {
			if !strings.Contains(text, expected) {
				t.Errorf("no %q in:\n%s", expected, text)
			}
		}
	})
	for _, name := range []string{client, server} {
		if text := status(t, name); text != "nothing is active\n" {
			t.Error(text)
		}
	}
}

func TestKilledTestLeavesNothing(t *testing.T) {
	if netns := os.Getenv("KILLED_IN"); netns != "" {
		playdead.DeadHost(t, "10.0.0.2", playdead.Netns(netns))
		fmt.Println("ready")
		time.Sleep(time.Minute)
	}
	client, _ := hosts(t)
	test := exec.Command(os.Args[0], "-test.run", t.Name())
	test.Env = append(os.Environ(), "KILLED_IN="+client)
	output, err := test.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := test.Start(); err != nil {
		t.Fatal(err)
	}
	line, _ := bufio.NewReader(output).ReadString('\n')
	probe(t, client, "dead-host")
	test.Process.Kill()
	test.Wait()
	for start := time.Now(); status(t, client) != "nothing is active\n"; {
		if time.Since(start) > time.Minute {
			t.Fatalf("%safter a minute: %s", line, status(t, client))
		}
	}
}

func TestURLsAndDurations(t *testing.T) {
	client, _ := hosts(t)
	t.Run("inject", func(t *testing.T) {
		playdead.DeadProcess(t, "postgres://app:s3cret@10.0.0.2/app, redis://10.0.0.2", playdead.Netns(client),
			playdead.Proto("TCP"), playdead.For(time.Hour+1500*time.Microsecond), playdead.NoRequireHits())
		text := status(t, client)
		if !strings.Contains(text, "10.0.0.2:5432, 10.0.0.2:6379") || strings.Contains(text, "s3cret") {
			t.Error(text)
		}
	})
	for reason, option := range map[string]playdead.Option{
		"With is empty":      playdead.With([]string{}...),
		"omit With":          playdead.With(),
		"the value is empty": playdead.With(""),
		"too short":          playdead.For(30),
		"negative":           playdead.For(-time.Second),
	} {
		_, err := playdead.Shared(t).Inject("dead-host", []string{"10.0.0.2"}, playdead.Netns(client), option)
		if err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("expected %q, got %v", reason, err)
		}
	}
}

func TestErrors(t *testing.T) {
	_, err := playdead.Shared(t).Inject("dead-process", []string{"10.0.0.2"})
	if err == nil || !strings.Contains(err.Error(), "needs a port, e.g. 10.0.0.2:PORT") {
		t.Error(err)
	}
	directory, program := t.TempDir(), "#!/bin/sh\necho 'no such kernel' >&2\nexit 4\n"
	if err := os.WriteFile(filepath.Join(directory, "playdead"), []byte(program), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", directory)
	session, err := playdead.Start()
	if err != nil {
		t.Fatal(err)
	}
	if _, err = session.Status(); err == nil || err.Error() != "playdead session has ended (exit status 4): no such kernel" {
		t.Error(err)
	}
}
