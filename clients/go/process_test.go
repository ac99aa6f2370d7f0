package playdead_test

import (
	"errors"
	"os"
	"os/exec"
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

func TestMissingBinary(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if _, err := playdead.Start(); !errors.Is(err, exec.ErrNotFound) || !strings.Contains(err.Error(), "install it") {
		t.Error(err)
	}
}
