// Package playdead makes a machine or a process look dead to its clients, so that you can test how they handle the
// failure. It runs `playdead session`, so playdead must be on the PATH. Unless the tests run as root, sudo must allow
// that command without a password; if it does not, the error shows the sudoers line to add. StartCommand and
// Connect run the session elsewhere, such as in a container, and need neither.
package playdead

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"sync"
	"time"
)

// Session is a `playdead session` child process. It closes when the calling process exits or is killed.
type Session struct {
	lock             sync.Mutex
	process          *process
	output           *json.Decoder
	isStrict         bool
	isVersionChecked bool
	// faultsLock guards lastKey, users, faults and the state of each fault. Take it before lock.
	faultsLock sync.Mutex
	lastKey    int
	// users counts the calls of Shared whose tests are still running.
	users int
	// faults holds those without a final outcome, oldest first.
	faults []*Fault
}

// Fault is an active fault or partition.
type Fault struct {
	Name string
	// Notes are differences from the real failure, and other warnings.
	Notes   []string
	session *Session
	// key identifies this injection in the session, even after a successor has taken its name.
	key      string
	target   []Option
	hasLease bool
	// belongsToTest is set if a test's cleanup reports the verdict.
	belongsToTest bool
	// healed is nil until the fault is healed, or its session ends and leaves it to its lease. It is final unless it is pending.
	healed     *outcome
	isReported bool
}

// Start starts a session.
func Start() (*Session, error) {
	s, err := launch("playdead", "session")
	if errors.Is(err, exec.ErrNotFound) {
		err = fmt.Errorf("%w; the Go package does not include the binary, so install it or add its directory to PATH", err)
	}
	if err != nil {
		return nil, err
	}
	return sendStrict(s)
}

// StartCommand starts a session with a command that runs `playdead session`, such as `docker run -i ...`, and waits
// until it responds. The command runs as given, without sudo. Faults without a Target are injected in its namespace.
func StartCommand(program string, arguments ...string) (*Session, error) {
	s, err := launch(program, arguments...)
	if err != nil {
		return nil, err
	}
	if err := s.checkVersion(); err != nil {
		if s.process.hasStopped && s.process.exitErr == nil {
			err = fmt.Errorf("%w; the command must pass its stdin to the session, as `docker run -i` does", err)
		}
		s.process.stop()
		return nil, err
	}
	return sendStrict(s)
}

func launch(program string, arguments ...string) (*Session, error) {
	strict, err := isStrict(arguments)
	if err != nil {
		return nil, err
	}
	process, err := startProcess(program, arguments...)
	if err != nil {
		return nil, err
	}
	return &Session{process: process, output: json.NewDecoder(process.output), isStrict: strict}, nil
}

// Close stops the session and heals its faults, except those injected with For. It returns the errors that Heal would
// have returned. A fault with For is judged by what it has matched so far.
func (s *Session) Close() error {
	failure := s.endFaults()
	s.lock.Lock()
	defer s.lock.Unlock()
	err := s.process.stop()
	if failure != nil {
		return failure
	}
	if s.process.isUntested() {
		return fmt.Errorf("%w: %s", err, s.process.stderr)
	}
	return err
}

// Inject injects a fault such as "dead-host" or "unreachable:net"; docs/json.md lists the kinds. Peers use
// the command-line syntax: "10.0.0.12", "db1:5432", "10.0.0.0/24", "postgres://app@db1/app". With a Container, Pod,
// Pid or Netns, the peer Self is that target itself.
func (s *Session) Inject(kind string, peers []string, options ...Option) (*Fault, error) {
	// An empty list that was not intended must not select the whole target.
	if len(peers) == 0 {
		return nil, errors.New("the list of peers is empty; use Self for the Container, Pod, Pid or Netns itself")
	}
	if len(peers) == 1 && peers[0] == Self {
		peers = []string{}
	}
	return s.inject(map[string]any{"do": "inject", "kind": kind, "peers": peers}, options)
}

// Partition blocks traffic between groups of network namespaces.
func (s *Session) Partition(groups [][]string, options ...Option) (*Fault, error) {
	return s.inject(map[string]any{"do": "partition", "groups": groups}, options)
}

func (s *Session) inject(fields map[string]any, options []Option) (*Fault, error) {
	for _, option := range options {
		option(fields)
	}
	if fields["do"] == "partition" && fields["scope"] != nil {
		return nil, errors.New("a partition separates whole nodes and takes no scope; use DeadHost for one program")
	}
	s.faultsLock.Lock()
	defer s.faultsLock.Unlock()
	s.lastKey++
	key := fmt.Sprint("go-", s.lastKey)
	fault := &Fault{session: s, key: key, target: targetOf(fields)}
	fault.hasLease = fields["for"] != nil

	if err := s.Request(fields, fault, Field("key", key)); err != nil {
		return fault, err
	}
	s.faults = append(s.faults, fault)
	return fault, nil
}

// Probe tests connectivity to a peer ("10.0.0.12:2379"). It returns an error with the probe results if they do not
// match expected, which is a fault kind or "alive".
func (s *Session) Probe(peer, expected string, options ...Option) error {
	var report struct {
		Text string
		Code int
	}
	fields := map[string]any{"do": "probe", "peers": []string{peer}, "expect": expected}
	err := s.Request(fields, &report, options...)
	if err == nil && report.Code != 0 {
		err = errors.New(report.Text)
	}
	return err
}

// Status returns a table of the active faults, including those injected by other processes.
func (s *Session) Status(options ...Option) (string, error) {
	var report struct{ Text string }
	err := s.Request(map[string]any{"do": "status"}, &report, options...)
	return report.Text, err
}

// Hits returns the number of packets that matched the fault, in both directions. It is 0 until a program has hit it.
// After the fault is healed or replaced, it returns the final count.
func (f *Fault) Hits() (int, error) {
	f.session.faultsLock.Lock()
	defer f.session.faultsLock.Unlock()
	result, err := f.read()
	return result.hits(), err
}

// Dropped returns the number of packets that a slow fault has dropped, e.g. because its queue was full. It is 0 for
// other kinds.
func (f *Fault) Dropped() (int, error) {
	f.session.faultsLock.Lock()
	defer f.session.faultsLock.Unlock()
	result, err := f.read()
	return result.Dropped.Packets, err
}

// Contacted returns where the program of a scoped fault has sent packets, whether or not they matched. It is nil
// without a scope.
func (f *Fault) Contacted() ([]Contact, error) {
	f.session.faultsLock.Lock()
	defer f.session.faultsLock.Unlock()
	result, err := f.read()
	return result.Contacted, err
}

// Renew sets a fault injected with For to expire after limit, measured from now.
func (f *Fault) Renew(limit time.Duration) error {
	f.session.faultsLock.Lock()
	defer f.session.faultsLock.Unlock()
	// The request selects by name, which a successor may have by now.
	if result, err := f.read(); err != nil {
		return err
	} else if !result.Active {
		return fmt.Errorf("cannot renew %s: it has ended", f.Name)
	}
	return f.session.Request(map[string]any{"do": "renew", "name": f.Name, "for": limit.String()}, nil, f.target...)
}

// Heal removes the fault. It does nothing if the fault is already gone. It returns an error if the fault had no hits
// or ended early. With NoRequireHits, it does so only if playdead failed to keep the fault active.
//
// A connection that the fault has closed counts only if the program reads it before Heal.
func (f *Fault) Heal() error {
	f.session.faultsLock.Lock()
	defer f.session.faultsLock.Unlock()
	if err := f.finish(false); err != nil {
		return err
	}
	return f.takeVerdict().failure
}

// Request sends a raw request (see docs/json.md) and decodes the response's "ok" field into result.
func (s *Session) Request(fields map[string]any, result any, options ...Option) error {
	for _, option := range options {
		option(fields)
	}
	if other, ok := fields[sessionField]; ok && other != s {
		return errors.New("the option Using selects another session; call that session's method instead")
	}
	delete(fields, sessionField)
	// The session reads an empty list as "no filter".
	if with, ok := fields["with"].([]string); ok && len(with) == 0 {
		return errors.New("the list of addresses for With is empty; omit With to affect all traffic of the peers")
	}
	s.lock.Lock()
	defer s.lock.Unlock()
	if err := s.checkVersion(); err != nil {
		return err
	}
	return s.exchange(fields, result)
}

// requestError is the session's reply to a request that failed.
type requestError struct {
	message string
	code    int
}

func (e requestError) Error() string { return e.message }

// exchange sends one request and reads its reply. The caller holds s.lock.
func (s *Session) exchange(fields map[string]any, result any) error {
	answer := struct {
		OK    any
		Error string
		Code  int
	}{OK: result}
	err := json.NewEncoder(s.process.input).Encode(fields)
	if err == nil {
		err = s.output.Decode(&answer)
	}
	if err != nil {
		s.process.stop()
		var syntax *json.SyntaxError
		if errors.As(err, &syntax) {
			return fmt.Errorf("the output of %s is not a reply of playdead session: %w", s.process.command.Args[0], err)
		}
		return fmt.Errorf("playdead session has ended (%v): %s", s.process.command.ProcessState, s.process.stderr)
	}
	if answer.Error != "" {
		return requestError{answer.Error, answer.Code}
	}
	return nil
}
