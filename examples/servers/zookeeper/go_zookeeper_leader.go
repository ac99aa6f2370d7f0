// Runs a job under go-zookeeper's Lock, and exits when the session has expired.
// Set FIXED=1 to exit as soon as the connection is lost.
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

// exitOnLoss gets StateDisconnected before the session can expire. Only the server can report StateExpired.
func exitOnLoss(event zk.Event) {
	isFixed := os.Getenv("FIXED") != ""
	if event.State == zk.StateExpired || (isFixed && event.State == zk.StateDisconnected) {
		log.Fatal(event.State)
	}
}

func main() {
	connection, _, err := zk.Connect([]string{"server:2181"}, sessionTimeout, zk.WithEventCallback(exitOnLoss))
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
