package playdead

import (
	"fmt"
	"sync"
	"testing"
	"time"
)

// TestFault is a fault that is healed during test cleanup. Its methods call t.Fatal on error.
type TestFault struct {
	*Fault
	t testing.TB
}

// DeadHost simulates a host that lost power: clients time out.
func DeadHost(t testing.TB, peer string, options ...Option) *TestFault {
	t.Helper()
	return Inject(t, "dead-host", []string{peer}, options...)
}

// DeadProcess simulates a killed process: new connections are refused and established ones are closed.
func DeadProcess(t testing.TB, peer string, options ...Option) *TestFault {
	t.Helper()
	return Inject(t, "dead-process", []string{peer}, options...)
}

// HungProcess simulates a hung process: clients can connect but get no response.
func HungProcess(t testing.TB, peer string, options ...Option) *TestFault {
	t.Helper()
	return Inject(t, "hung-process", []string{peer}, options...)
}

// Hush hides a process's exit, so clients time out as if its host died. Call it before stopping the process.
func Hush(t testing.TB, peer string, options ...Option) *TestFault {
	t.Helper()
	return Inject(t, "hush", []string{peer}, options...)
}

// Unreachable simulates a routing failure: connection attempts fail with "No route to host".
func Unreachable(t testing.TB, peer string, options ...Option) *TestFault {
	t.Helper()
	return Inject(t, "unreachable", []string{peer}, options...)
}

// Lossy drops a percentage of the packets to and from a host.
func Lossy(t testing.TB, peer string, percent float64, options ...Option) *TestFault {
	t.Helper()
	return Inject(t, fmt.Sprintf("lossy:%.2f%%", percent), []string{peer}, options...)
}

// Slow delays, throttles or damages the packets to and from a peer.
func Slow(t testing.TB, peer string, link SlowLink, options ...Option) *TestFault {
	t.Helper()
	return Inject(t, link.Kind(), []string{peer}, options...)
}

// Rebooted simulates a rebooted host: established connections are reset when the client next sends.
func Rebooted(t testing.TB, peer string, options ...Option) *TestFault {
	t.Helper()
	return Inject(t, "rebooted", []string{peer}, options...)
}

// Inject injects a fault of any kind for the duration of the test. See Session.Inject.
func Inject(t testing.TB, kind string, peers []string, options ...Option) *TestFault {
	t.Helper()
	fault, err := sessionFor(t, options).Inject(kind, peers, separately(t, options)...)
	return healAtEnd(t, fault, err)
}

// injectingTests holds the names of the running tests that have injected a fault.
var injectingTests sync.Map

// separately keeps a test from restarting, and later healing, another test's identical fault in the shared session.
// A test can still restart a lease by repeating its own fault.
func separately(t testing.TB, options []Option) []Option {
	_, hasFaults := injectingTests.LoadOrStore(t.Name(), true)
	t.Cleanup(func() { injectingTests.Delete(t.Name()) })
	return append(append([]Option{}, options...), func(fields map[string]any) {
		mayRestart := hasFaults && fields["for"] != nil
		if !mayRestart && fields["replace"] == nil {
			fields["separate"] = true
		}
	})
}

// Partition blocks traffic between groups of network namespaces.
func Partition(t testing.TB, groups [][]string, options ...Option) *TestFault {
	t.Helper()
	fault, err := sessionFor(t, options).Partition(groups, separately(t, options)...)
	return healAtEnd(t, fault, err)
}

// PartitionTargets blocks traffic between groups of containers, pods or other targets.
func PartitionTargets(t testing.TB, groups [][]Target, options ...Option) *TestFault {
	t.Helper()
	fault, err := sessionFor(t, options).PartitionTargets(groups, separately(t, options)...)
	return healAtEnd(t, fault, err)
}

// WaitForQuorum ends the test unless every voter has a quorum within limit. The cluster is Members, Nodes or Kube.
// It waits in a session of its own, so that other goroutines can inject and heal meanwhile.
func WaitForQuorum(t testing.TB, limit time.Duration, cluster Option, options ...Option) {
	t.Helper()
	session, err := startLike(selectedSession(options))
	check(t, err)
	defer session.Close()
	notes, err := session.waitForQuorum(limit, cluster, append(append([]Option{}, options...), Using(session)))
	check(t, err)
	for _, note := range notes {
		t.Logf("playdead: %s", note)
	}
}

func healAtEnd(t testing.TB, fault *Fault, err error) *TestFault {
	t.Helper()
	check(t, err)
	for _, note := range fault.Notes {
		t.Logf("playdead: %s", note)
	}
	fault.session.faultsLock.Lock()
	fault.belongsToTest = true
	fault.session.faultsLock.Unlock()

	testFault := &TestFault{fault, t}
	t.Cleanup(testFault.finishAndReport)
	return testFault
}

// Hits returns the number of packets that matched the fault, in both directions. It is 0 until a program has hit it.
func (f *TestFault) Hits() int {
	f.t.Helper()
	hits, err := f.Fault.Hits()
	check(f.t, err)
	return hits
}

// Dropped returns the number of packets that a slow fault has dropped.
func (f *TestFault) Dropped() int {
	f.t.Helper()
	dropped, err := f.Fault.Dropped()
	check(f.t, err)
	return dropped
}

// Contacted returns where the program of a scoped fault has sent packets. It is nil without a scope.
func (f *TestFault) Contacted() []Contact {
	f.t.Helper()
	contacts, err := f.Fault.Contacted()
	check(f.t, err)
	return contacts
}

// Renew sets a fault injected with For to expire after limit, measured from now.
func (f *TestFault) Renew(limit time.Duration) {
	f.t.Helper()
	check(f.t, f.Fault.Renew(limit))
}

// Heal removes the fault without waiting for test cleanup. If it had no hits or ended early, Heal fails the
// test, or with NoRequireHits logs a warning. The test always fails if playdead failed to keep the fault active.
//
// If the fault has only closed connections that the test has not read yet, it is judged when the test ends. A skipped
// test never fails.
func (f *TestFault) Heal() {
	f.t.Helper()
	f.session.faultsLock.Lock()
	err := f.heal(true)
	isPending := err == nil && f.healed.Pending
	f.session.faultsLock.Unlock()
	f.checkUnlessSkipped(err)

	if isPending {
		// The last cleanup runs first, and another one may close the connection, which hides that the test has read it.
		f.t.Cleanup(f.finishAndReport)
	} else if err == nil {
		f.finishAndReport()
	}
}

func (f *TestFault) finishAndReport() {
	f.t.Helper()
	f.session.faultsLock.Lock()
	defer f.session.faultsLock.Unlock()
	err := f.finish(true)
	f.checkUnlessSkipped(err)
	if err == nil {
		f.takeVerdict().report(f.t)
	}
}

func (f *TestFault) checkUnlessSkipped(err error) {
	f.t.Helper()
	if !f.t.Skipped() {
		check(f.t, err)
	}
}

var (
	start    sync.Once
	shared   *Session
	startErr error
)

// Shared returns the session shared by all tests in this process, starting it on first use.
func Shared(t testing.TB) *Session {
	t.Helper()
	start.Do(func() { shared, startErr = Start() })
	check(t, startErr)
	shared.judgeAfterTests(t)
	return shared
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
