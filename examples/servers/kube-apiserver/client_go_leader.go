// Runs a job under client-go's leader election, which controller-runtime uses too. Set FIXED=1 to add a local timer.
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"time"

	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

// The defaults of kube-controller-manager and controller-runtime.
const (
	leaseDuration = 15 * time.Second
	renewDeadline = 10 * time.Second
	retryPeriod   = 2 * time.Second
)

// startJob stands in for a job that runs until the process exits. is-leader.sh reads the file.
func startJob(context.Context) {
	if err := os.WriteFile(os.Getenv("PLAYDEAD_WORK")+"/leader.pid", fmt.Appendln(nil, os.Getpid()), 0o644); err != nil {
		log.Fatal(err)
	}
}

func exit() { log.Fatal("lost the lease") }

// lockWithTimer ends a leader before its lease can expire. The library's deadline counts from its next attempt to
// renew, so it starts again after a freeze.
type lockWithTimer struct {
	resourcelock.Interface
	timer *time.Timer
}

func (lock *lockWithTimer) Create(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	return lock.restartTimer(record, lock.Interface.Create(ctx, record))
}

func (lock *lockWithTimer) Update(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	return lock.restartTimer(record, lock.Interface.Update(ctx, record))
}

// restartTimer does so if writing the record returned no error.
func (lock *lockWithTimer) restartTimer(record resourcelock.LeaderElectionRecord, err error) error {
	if err != nil {
		return err
	}
	if lock.timer != nil {
		lock.timer.Stop()
	}
	lock.timer = time.AfterFunc(time.Until(record.RenewTime.Add(renewDeadline)), exit)
	return nil
}

func main() {
	config, err := clientcmd.BuildConfigFromFlags("", os.Getenv("KUBECONFIG"))
	if err != nil {
		log.Fatal(err)
	}
	identity := resourcelock.ResourceLockConfig{Identity: rand.Text()}
	lock, err := resourcelock.NewFromKubeconfig("leases", "default", "job", identity, config, renewDeadline)
	if err != nil {
		log.Fatal(err)
	}
	if os.Getenv("FIXED") != "" {
		lock = &lockWithTimer{Interface: lock}
	}

	leaderelection.RunOrDie(context.Background(), leaderelection.LeaderElectionConfig{
		Lock:          lock,
		LeaseDuration: leaseDuration,
		RenewDeadline: renewDeadline,
		RetryPeriod:   retryPeriod,
		Callbacks:     leaderelection.LeaderCallbacks{OnStartedLeading: startJob, OnStoppedLeading: exit},
	})
}
