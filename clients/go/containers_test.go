//go:build containers

// These tests need Docker with the containers etcd1 to etcd3, and the pod default/web. See tests/services/go.rs.

package playdead_test

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"playdead"
)

var etcd1, etcd2, etcd3 = playdead.Container("etcd1"), playdead.Container("etcd2"), playdead.Container("etcd3")

func dial(t testing.TB, container string) error {
	t.Helper()
	address := run(t, "docker", "inspect", "--format", "{{.NetworkSettings.Networks.pdtest.IPAddress}}", container)
	conn, err := net.DialTimeout("tcp", address+":2379", time.Second)
	if err == nil {
		conn.Close()
	}
	return err
}

func TestContainerFailsForAllClients(t *testing.T) {
	eventually(t, "etcd1 listens", func() bool { return dial(t, "etcd1") == nil })
	fault := playdead.DeadHost(t, playdead.Self, etcd1, playdead.RequireHits())
	if dial(t, "etcd1") == nil {
		t.Error("connected to a dead host")
	}
	fault.Heal()
	playdead.DeadProcess(t, ":2379", etcd1, playdead.RequireHits())
	eventually(t, "etcd1 refuses", func() bool { return errors.Is(dial(t, "etcd1"), syscall.ECONNREFUSED) })
	if _, err := playdead.Shared(t).Inject("dead-host", nil, etcd2); err == nil || !strings.Contains(err.Error(), "Self") {
		t.Error(err)
	}
}

func TestContainerPartitionEndsTheQuorum(t *testing.T) {
	// As under `sudo go test`.
	t.Setenv("SUDO_UID", "65534")
	nodes := filepath.Join(t.TempDir(), "nodes.toml")
	text := `
nodes.a = { container = "etcd1", check = "etcd" }
nodes.b = { container = "etcd2", check = "etcd" }
nodes.c = { container = "etcd3", check = "etcd" }`
	if err := os.WriteFile(nodes, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	playdead.WaitForQuorum(t, time.Minute, playdead.Nodes(nodes))
	members := playdead.Members(etcd1, etcd2, etcd3)
	playdead.WaitForQuorum(t, time.Minute, members, playdead.Check("etcd"))
	partition := playdead.PartitionTargets(t, [][]playdead.Target{{etcd1}, {etcd2}, {etcd3}}, playdead.RequireHits())
	eventually(t, "the quorum is lost", func() bool {
		err := playdead.Shared(t).WaitForQuorum(time.Second, members)
		return err != nil && strings.Contains(err.Error(), "no quorum") && partition.Hits() > 0
	})
	partition.Heal()
	playdead.WaitForQuorum(t, time.Minute, members)
}

func TestContainerThatRestartsOrIsRemoved(t *testing.T) {
	run(t, "docker", "run", "-d", "--name", "db", "--network", "pdtest", "localhost/etcd", "sleep", "infinity")
	inject := func(t testing.TB) {
		fault := playdead.DeadHost(t, playdead.Self, playdead.Container("db"), playdead.Name("db"), playdead.RequireHits())
		eventually(t, "a packet matches", func() bool { return dial(t, "db") != nil && fault.Hits() > 0 })
	}
	expectReport(t, "error: db ended early: container db restarted", func(t testing.TB) {
		inject(t)
		run(t, "docker", "restart", "-t0", "db")
	})
	expectReport(t, "", func(t testing.TB) {
		inject(t)
		run(t, "docker", "rm", "-f", "db")
	})
}

func TestContainerOfAPod(t *testing.T) {
	fault := playdead.DeadHost(t, "127.0.0.9", playdead.Pod("default/web"), playdead.NoRequireHits())
	if text, err := playdead.Shared(t).Status(playdead.Container("web")); !strings.Contains(text, fault.Name) {
		t.Error(text, err)
	}
}
