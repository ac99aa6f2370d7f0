// Package playdead makes a machine or a process look dead to its clients, so that you can test how they handle the
// failure. It runs `playdead session`, so playdead must be on the PATH. Unless the tests run as root, sudo must allow
// that command without a password; if it does not, the error shows the sudoers line to add.
package playdead

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"sync"
	"time"
)

// Session is a `playdead session` process. It ends with this process, even if that is killed, and then its faults end.
type Session struct {
	lock    sync.Mutex
	process *exec.Cmd
	input   io.WriteCloser
	output  *json.Decoder
	stderr  bytes.Buffer
}

// Fault is an active fault or partition.
type Fault struct {
	Name string
	// Notes are differences from the real failure, and other warnings.
	Notes   []string
	session *Session
	netns   []Option
}

// Start starts a session.
func Start() (*Session, error) {
	s := &Session{process: exec.Command("playdead", "session")}
	s.process.Stderr = &s.stderr
	input, err := s.process.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := s.process.StdoutPipe()
	if err != nil {
		return nil, err
	}
	s.input, s.output = input, json.NewDecoder(output)
	return s, s.process.Start()
}

// Close ends the session and its faults, except those with a time limit (For).
func (s *Session) Close() error {
	s.lock.Lock()
	defer s.lock.Unlock()
	s.input.Close()
	return s.process.Wait()
}

// Inject makes a fault of a kind that docs/session.md lists, such as "dead-host" or "unreachable:net". Peers are written
// as on the command line: "10.0.0.12", "db1:5432", "10.0.0.0/24".
func (s *Session) Inject(kind string, peers []string, options ...Option) (*Fault, error) {
	return s.inject(map[string]any{"do": "inject", "kind": kind, "peers": peers}, options)
}

// Partition cuts groups of network namespaces off from each other.
func (s *Session) Partition(groups [][]string, options ...Option) (*Fault, error) {
	return s.inject(map[string]any{"do": "partition", "groups": groups}, options)
}

func (s *Session) inject(fields map[string]any, options []Option) (*Fault, error) {
	fault := &Fault{session: s}
	err := s.Request(fields, fault, options...)
	if netns, ok := fields["netns"]; ok {
		fault.netns = []Option{Field("netns", netns)}
	}
	return fault, err
}

// Probe looks at a peer ("10.0.0.12:2379") as a client does. It returns an error that says what it saw, unless the peer
// looks like this kind of fault, or "alive".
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

// Status returns a table of the active faults, whoever made them.
func (s *Session) Status(options ...Option) (string, error) {
	var report struct{ Text string }
	err := s.Request(map[string]any{"do": "status"}, &report, options...)
	return report.Text, err
}

// Hits returns how many packets to the peers and from them have matched the fault.
func (f *Fault) Hits() (int, error) {
	var counters map[string]struct{ Packets int }
	err := f.session.Request(map[string]any{"do": "counters", "name": f.Name}, &counters, f.netns...)
	return counters["to_peer"].Packets + counters["from_peer"].Packets, err
}

// Renew makes a fault with a time limit (For) last for this time from now on.
func (f *Fault) Renew(limit time.Duration) error {
	return f.session.Request(map[string]any{"do": "renew", "name": f.Name, "for": limit.String()}, nil, f.netns...)
}

// Heal ends the fault, unless it has ended before.
func (f *Fault) Heal() error {
	return f.session.Request(map[string]any{"do": "heal", "names": []string{f.Name}}, nil, f.netns...)
}

// Request sends any request that docs/session.md describes, and decodes the `ok` of the answer into result.
func (s *Session) Request(fields map[string]any, result any, options ...Option) error {
	for _, option := range options {
		option(fields)
	}
	answer := struct {
		OK    any
		Error string
	}{OK: result}
	s.lock.Lock()
	defer s.lock.Unlock()
	err := json.NewEncoder(s.input).Encode(fields)
	if err == nil {
		err = s.output.Decode(&answer)
	}
	if err != nil {
		s.input.Close()
		s.process.Wait()
		return fmt.Errorf("playdead session has ended (%v): %s", s.process.ProcessState, bytes.TrimSpace(s.stderr.Bytes()))
	}
	if answer.Error != "" {
		return errors.New(answer.Error)
	}
	return nil
}
