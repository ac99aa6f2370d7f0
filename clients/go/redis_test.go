package playdead_test

import (
	"io"
	"net"
	"os/exec"
	"strconv"
	"syscall"
	"testing"
	"time"

	"playdead"
)

const redisAddress = "127.0.0.1:6391"

// startRedis starts a server that is not a descendant of the test, and so is outside its scope.
func startRedis(t *testing.T) {
	pid, err := strconv.Atoi(run(t, "sh", "-c", "redis-server --port 6391 --bind 127.0.0.1 --save '' >/dev/null 2>&1 & echo $!"))
	if err != nil {
		t.Fatal(err)
	}
	isUp := func() bool { return exec.Command("redis-cli", "-p", "6391", "ping").Run() == nil }
	t.Cleanup(func() {
		syscall.Kill(pid, syscall.SIGKILL)
		eventually(t, "Redis stops", func() bool { return !isUp() })
	})
	eventually(t, "Redis starts", isUp)
}

func ping(conn net.Conn) error {
	conn.SetDeadline(time.Now().Add(time.Minute))
	if _, err := conn.Write([]byte("PING\r\n")); err != nil {
		return err
	}
	_, err := io.ReadFull(conn, make([]byte, len("+PONG\r\n")))
	return err
}

// idleConnection returns a connection that has just been used, and closes it during the cleanup.
func idleConnection(t testing.TB) net.Conn {
	conn, err := net.Dial("tcp", redisAddress)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	for i := 0; i < 2; i++ {
		if err := ping(conn); err != nil {
			t.Fatal(err)
		}
	}
	return conn
}

// The FIN that a fault sends to an idle connection tests nothing until the client reads it.
func TestRedisConnectionMeetsAFaultOnlyIfTheTestUsesIt(t *testing.T) {
	const untested = "error: db matched no packets"
	startRedis(t)
	for scope, options := range map[string][]playdead.Option{"namespace": nil, "process": {playdead.ScopeProcess()}} {
		options := append(options, playdead.Name("db"), playdead.RequireHits())
		t.Run(scope+"/delayed ACK", func(t *testing.T) {
			for i := 0; i < 5; i++ {
				expectReport(t, untested, func(t testing.TB) {
					idleConnection(t)
					playdead.DeadHost(t, redisAddress, options...)
					time.Sleep(100 * time.Millisecond)
				})
			}
		})
		t.Run(scope+"/unread close", func(t *testing.T) {
			expectReport(t, untested, func(t testing.TB) {
				idleConnection(t)
				playdead.DeadProcess(t, redisAddress, options...).Heal()
			})
			expectReport(t, untested, func(t testing.TB) {
				idleConnection(t)
				playdead.DeadProcess(t, redisAddress, options...)
			})
		})
		t.Run(scope+"/reconnection after Heal", func(t *testing.T) {
			expectReport(t, "", func(t testing.TB) {
				conn := idleConnection(t)
				playdead.DeadProcess(t, redisAddress, options...).Heal()
				if ping(conn) == nil {
					t.Fatal("the connection has survived")
				}
				idleConnection(t)
			})
		})
	}
}
