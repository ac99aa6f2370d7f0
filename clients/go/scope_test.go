package playdead_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"playdead"
)

func listen(t *testing.T) string {
	server, err := net.Listen("tcp", "127.0.0.9:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	return server.Addr().String()
}

// expectDial ends the test unless a connection attempt has the expected error, which is nil for success.
func expectDial(t testing.TB, address string, expected error) {
	t.Helper()
	conn, err := net.DialTimeout("tcp", address, time.Minute)
	if err == nil {
		conn.Close()
	}
	if !errors.Is(err, expected) {
		t.Fatalf("expected %v, got %v", expected, err)
	}
}

func TestScopeProcessSparesOtherProcesses(t *testing.T) {
	if address := os.Getenv("SCOPED_PEER"); address != "" {
		opened, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer opened.Close()
		fault := playdead.DeadProcess(t, address, playdead.ScopeProcess(), playdead.RequireHits())
		opened.SetDeadline(time.Now().Add(time.Minute))
		// The server has not accepted the connection, so a crash resets it.
		if _, err := opened.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Fatal("the open connection got", err)
		}
		fmt.Println("injected")
		io.ReadAll(os.Stdin)
		expectDial(t, address, syscall.ECONNREFUSED)
		fault.Heal()
		expectDial(t, address, nil)
		return
	}
	// Under `sudo go test`, the tests run as root, but SUDO_UID names another user.
	for _, variables := range [][]string{nil, {"SUDO_UID=65534", "SUDO_GID=65534", "SUDO_USER=nobody"}} {
		address := listen(t)
		test := exec.Command(os.Args[0], "-test.run", t.Name())
		test.Env = append(append(os.Environ(), variables...), "SCOPED_PEER="+address)
		input, _ := test.StdinPipe()
		pipe, _ := test.StdoutPipe()
		if err := test.Start(); err != nil {
			t.Fatal(err)
		}
		output := bufio.NewReader(pipe)
		first, _ := output.ReadString('\n')
		expectDial(t, address, nil)
		input.Close()
		rest, _ := io.ReadAll(output)
		if err := test.Wait(); err != nil || first != "injected\n" {
			t.Fatalf("with %v: %v: %s%s", variables, err, first, rest)
		}
	}
}

func TestScopePidSparesTheTest(t *testing.T) {
	address := listen(t)
	client := exec.Command("bash", "-c", "read; echo >/dev/tcp/"+strings.Replace(address, ":", "/", 1))
	input, _ := client.StdinPipe()
	if err := client.Start(); err != nil {
		t.Fatal(err)
	}
	fault := playdead.DeadProcess(t, address, playdead.ScopePid(client.Process.Pid), playdead.RequireHits())
	expectDial(t, address, nil)
	if hits := fault.Hits(); hits != 0 {
		t.Error("the test's own packets matched:", hits)
	}
	input.Close()
	if client.Wait() == nil {
		t.Error("the client connected")
	}
}

func TestScopedFaultWithoutHitsListsContacts(t *testing.T) {
	report := "error: db matched no packets, so nothing was tested; the program contacted 127.0.0.9:9 (udp)"
	expectReport(t, report, func(t testing.TB) {
		fault := playdead.DeadHost(t, "127.0.0.9:10", playdead.ScopeProcess(), playdead.Name("db"), playdead.RequireHits())
		if contacts := fault.Contacted(); contacts == nil || len(contacts) > 0 {
			t.Fatalf("before any packet: %#v", contacts)
		}
		send(t, 1)
		fault.Heal()
		if contacts := fault.Contacted(); !reflect.DeepEqual(contacts, []playdead.Contact{{Endpoint: discard, Proto: "udp"}}) {
			t.Fatal(contacts)
		}
	})
	if contacts := playdead.DeadHost(t, discard, playdead.NoRequireHits()).Contacted(); contacts != nil {
		t.Error("without a scope:", contacts)
	}
}

func TestScopeThatCannotApplyInjectsNothing(t *testing.T) {
	client, server := hosts(t)
	session := playdead.Shared(t)
	_, err := session.Partition([][]string{{client}, {server}}, playdead.ScopeProcess())
	if err == nil || !strings.Contains(err.Error(), "takes no scope") {
		t.Error(err)
	}
	_, err = session.Inject("dead-host", []string{discard}, playdead.ScopeUnit("no-such-unit.service"))
	if err == nil || !strings.Contains(err.Error(), "no-such-unit") {
		t.Error(err)
	}
	for _, scope := range []playdead.Option{playdead.ScopePid(0), playdead.ScopeUnit("")} {
		if _, err = session.Inject("dead-host", []string{discard}, scope); err == nil {
			t.Error("an invalid scope was accepted")
		}
	}
	if text, err := session.Status(); text != "nothing is active\n" || status(t, client) != text {
		t.Error(text, err)
	}
}
