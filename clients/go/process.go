package playdead

import (
	"bytes"
	"io"
	"math"
	"os"
	"os/exec"
	"strings"
)

// process is the child that runs a session. All its streams are files, because os/exec starts a goroutine for any
// other stream. The shared session outlives the tests, so that goroutine would fail goleak and hang testing/synctest.
type process struct {
	command *exec.Cmd
	input   io.WriteCloser
	output  io.Reader
	// stderrFile has no name. It is nil without a writable temporary directory.
	stderrFile *os.File

	// stop sets these.
	hasStopped bool
	exitErr    error
	stderr     []byte
}

func startProcess(program string, arguments ...string) (*process, error) {
	p := &process{command: exec.Command(program, arguments...)}
	p.command.Env = environment()
	var err error
	if p.input, err = p.command.StdinPipe(); err != nil {
		return nil, err
	}
	if p.output, err = p.command.StdoutPipe(); err != nil {
		return nil, err
	}

	p.command.Stderr = os.Stderr
	if file, err := os.CreateTemp("", "playdead-stderr-"); err == nil {
		os.Remove(file.Name())
		p.stderrFile = file
		p.command.Stderr = file
	}

	if err := p.command.Start(); err != nil {
		p.stop()
		return nil, err
	}
	return p, nil
}

// stop closes the input and waits for the exit. Every call returns the same result.
func (p *process) stop() error {
	if p.hasStopped {
		return p.exitErr
	}
	p.hasStopped = true
	p.input.Close()
	p.exitErr = p.command.Wait()

	if p.stderrFile != nil {
		text, _ := io.ReadAll(io.NewSectionReader(p.stderrFile, 0, math.MaxInt64))
		p.stderr = bytes.TrimSpace(text)
		p.stderrFile.Close()
	}
	return p.exitErr
}

// isUntested reports whether the session has stopped while it held a fault without hits.
func (p *process) isUntested() bool {
	return p.command.ProcessState.ExitCode() == 3
}

// environment tells a root session that its client is root too, also under `sudo go test`.
func environment() []string {
	if os.Geteuid() != 0 {
		return os.Environ()
	}
	variables := []string{"PLAYDEAD_TRUST_CLIENT=1"}
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if name != "SUDO_UID" && name != "DOAS_USER" && name != "PKEXEC_UID" {
			variables = append(variables, variable)
		}
	}
	return variables
}
