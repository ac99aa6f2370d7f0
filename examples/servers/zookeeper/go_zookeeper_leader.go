// Runs a job under go-zookeeper's Lock, and exits when the session has expired.
// Set FIXED=1 to exit as soon as the connection is lost, or if no session begins in time.
package main

import (
	"fmt"
	"log"
	"os"
	"time"

	"github.com/go-zookeeper/zk"
)

const sessionTimeout = 10 * time.Second

// startJob stands in for a job that runs until the process exits. is-leader.sh reads the file.
func startJob() error {
	return os.WriteFile(os.Getenv("PLAYDEAD_WORK")+"/leader.pid", fmt.Appendln(nil, os.Getpid()), 0o644)
}

func exitOnExpiry(event zk.Event) {
	if event.State == zk.StateExpired {
		log.Fatal(event.State)
	}
}

// exitUnlessConnected returns a callback that exits at a disconnect, which comes before the session can expire.
// It also starts a timer that exits if no session begins in time.
func exitUnlessConnected() zk.EventCallback {
	// The library would wait for over a minute if the server accepts the connection but never answers.
	timer := time.AfterFunc(sessionTimeout, func() { log.Fatal("no session") })
	return func(event zk.Event) {
		switch event.State {
		case zk.StateHasSession:
			timer.Stop()
		case zk.StateDisconnected:
			log.Fatal(event.State)
		}
	}
}

func main() {
	var onEvent zk.EventCallback = exitOnExpiry
	if os.Getenv("FIXED") != "" {
		onEvent = exitUnlessConnected()
	}
	connection, _, err := zk.Connect([]string{"server:2181"}, sessionTimeout, zk.WithEventCallback(onEvent))
	if err != nil {
		log.Fatal(err)
	}
	if err := zk.NewLock(connection, "/job", zk.WorldACL(zk.PermAll)).Lock(); err != nil {
		log.Fatal(err)
	}
	if err := startJob(); err != nil {
		log.Fatal(err)
	}
	select {}
}
