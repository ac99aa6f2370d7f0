package playdead

import (
	"fmt"
	"os"
)

// ScopeProcess limits a fault to the calling process and its descendants, including their open connections. Other
// programs still reach the peer. All goroutines share the scope, so it isolates the tests of different packages, but
// not the parallel tests of one package. Partitions take no scope.
func ScopeProcess() Option { return Field("scope", fmt.Sprint("process:", os.Getpid())) }

// ScopePid limits a fault to a running process and its descendants. Pid instead selects its whole network namespace.
func ScopePid(pid int) Option { return Field("scope", fmt.Sprint("pid:", pid)) }

// ScopeUnit limits a fault to the processes of a systemd unit, such as "app.service".
func ScopeUnit(name string) Option { return Field("scope", "unit:"+name) }

// Contact is a destination to which the program of a scoped fault has sent packets.
type Contact struct {
	// Endpoint is an address and port, such as "127.0.0.1:6379" or "[::1]:6379".
	Endpoint string
	// Proto is "tcp" or "udp".
	Proto string
}
