package playdead_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"playdead"
)

func run(t testing.TB, program string, arguments ...string) string {
	t.Helper()
	output, err := exec.Command(program, arguments...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v: %s", program, arguments, err, output)
	}
	return strings.TrimSpace(string(output))
}

func eventually(t testing.TB, what string, condition func() bool) {
	t.Helper()
	for start := time.Now(); !condition(); time.Sleep(10 * time.Millisecond) {
		if time.Since(start) > time.Minute {
			t.Fatal("timed out waiting until", what)
		}
	}
}

func TestChildOfKilledTestDoesNotKeepTheFault(t *testing.T) {
	if netns := os.Getenv("KILLED_IN"); netns != "" {
		playdead.DeadHost(t, "10.0.0.2", playdead.Netns(netns))
		child := exec.Command("sleep", "600")
		if err := child.Start(); err != nil {
			t.Fatal(err)
		}
		os.Stdout.WriteString(strconv.Itoa(child.Process.Pid))
		syscall.Kill(os.Getpid(), syscall.SIGKILL)
	}
	client, _ := hosts(t)
	test := exec.Command(os.Args[0], "-test.run", t.Name())
	test.Env = append(os.Environ(), "KILLED_IN="+client)
	output, _ := test.Output()
	child, err := strconv.Atoi(string(output))
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "the fault is healed", func() bool { return status(t, client) == "nothing is active\n" })
	if err := syscall.Kill(child, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
}

func TestMissingOrOldBinary(t *testing.T) {
	directory := t.TempDir()
	t.Setenv("PATH", directory)
	if _, err := playdead.Start(); !errors.Is(err, exec.ErrNotFound) || !strings.Contains(err.Error(), "install it") {
		t.Error(err)
	}
	for _, reply := range []string{`{"error":"invalid request","code":2}`, `{"ok":{"capabilities":["slow"]}}`} {
		program := "#!/bin/sh\nwhile read -r request; do echo '" + reply + "'; done\n"
		if err := os.WriteFile(filepath.Join(directory, "playdead"), []byte(program), 0o755); err != nil {
			t.Fatal(err)
		}
		session, err := playdead.Start()
		if err != nil {
			t.Fatal(err)
		}
		_, pidErr := session.Inject("dead-host", []string{discard}, playdead.Pid(os.Getpid()))
		_, groupsErr := session.PartitionTargets([][]playdead.Target{{playdead.Pod("a/b")}, {playdead.Pod("a/c")}})
		_, flapErr := session.Inject("dead-host", []string{discard}, playdead.Flap(time.Second, time.Second))
		_, plainErr := session.Inject("dead-host", []string{discard})
		for _, err := range []error{pidErr, groupsErr, flapErr, plainErr, session.WaitForQuorum(time.Second, playdead.Nodes("."))} {
			if err == nil || !strings.Contains(err.Error(), "binary is too old") {
				t.Error(err)
			}
		}
		session.Close()
	}
}

func TestBinaryWithoutScopes(t *testing.T) {
	directory := t.TempDir()
	t.Setenv("PATH", directory)
	program := "#!/bin/sh\nwhile read -r request; do echo '" + `{"ok":{"capabilities":["outcomes"]}}` + "'; done\n"
	if err := os.WriteFile(filepath.Join(directory, "playdead"), []byte(program), 0o755); err != nil {
		t.Fatal(err)
	}
	session, err := playdead.Start()
	if err != nil {
		t.Fatal(err)
	}
	defer session.Close()
	_, err = session.Inject("dead-host", []string{discard}, playdead.ScopeProcess())
	if err == nil || !strings.Contains(err.Error(), "too old for scoped faults") {
		t.Error(err)
	}
}
