//go:build ignore

// Writes a key, watches a key or keeps a lease alive with etcd's Go client.
//
// By default, a request has no deadline and a connection has no keepalive, so nothing notices a silent member. --fixed
// sets both. With only the deadline, every third request would keep going to that member.
//
// A member without a quorum still answers keepalives, so --fixed also requires a leader. The library then reports
// ErrNoLeader, and this program must try again, which reaches the next member.
//
//	go mod init client && go get go.etcd.io/etcd/client/v3 && go build -o client main.go
//	./client [--fixed] put|watch|lease|idle HOST:PORT...
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	interval = 250 * time.Millisecond
	leaseTTL = 15
	// One for each member.
	maxAttempts = 3
)

var fixed = flag.Bool("fixed", false, "set a deadline and a keepalive, and require a leader")

var errorLog = log.New(os.Stderr, "error: ", 0)

func baseContext() context.Context {
	if *fixed {
		return clientv3.WithRequireLeader(context.Background())
	}
	return context.Background()
}

func requestContext() (context.Context, context.CancelFunc) {
	if *fixed {
		return context.WithTimeout(baseContext(), time.Second)
	}
	return context.WithCancel(baseContext())
}

// A member that returns ErrNoLeader has not applied the write, so it is safe to repeat.
func putOnce(client *clientv3.Client) {
	ctx, cancel := requestContext()
	defer cancel()
	response, err := client.Put(ctx, "greeting", "hello")
	for attempt := 1; errors.Is(err, rpctypes.ErrNoLeader) && attempt < maxAttempts; attempt++ {
		response, err = client.Put(ctx, "greeting", "hello")
	}
	if err != nil {
		errorLog.Print(err)
		return
	}
	fmt.Printf("wrote through %x\n", response.Header.MemberId)
}

func put(client *clientv3.Client) {
	for {
		putOnce(client)
		time.Sleep(interval)
	}
}

func idle(client *clientv3.Client) {
	putOnce(client)
	select {}
}

// The library resumes the watch after a lost connection, but ends it after ErrNoLeader. Revision 0 is the current one.
func watch(client *clientv3.Client) {
	var nextRevision int64
	for {
		responses := client.Watch(baseContext(), "counter", clientv3.WithRev(nextRevision), clientv3.WithCreatedNotify())
		for response := range responses {
			if response.Created && nextRevision == 0 {
				nextRevision = response.Header.Revision + 1
			}
			if err := response.Err(); errors.Is(err, rpctypes.ErrCompacted) {
				errorLog.Fatal(err)
			} else if err != nil {
				errorLog.Print(err)
			}
			for _, event := range response.Events {
				nextRevision = event.Kv.ModRevision + 1
				fmt.Printf("received %s through %x\n", event.Kv.Value, response.Header.MemberId)
			}
		}
		time.Sleep(interval)
	}
}

// The library renews the lease after a third of its TTL, and closes the channel after a whole TTL without a reply.
func keepLease(client *clientv3.Client) {
	ctx, cancel := requestContext()
	lease, err := client.Grant(ctx, leaseTTL)
	cancel()
	if err != nil {
		errorLog.Fatal(err)
	}

	renewals, err := client.KeepAlive(context.Background(), lease.ID)
	if err != nil {
		errorLog.Fatal(err)
	}
	for renewal := range renewals {
		fmt.Printf("renewed through %x\n", renewal.MemberId)
	}
	errorLog.Fatal("the lease is lost")
}

func main() {
	flag.Parse()
	operations := map[string]func(*clientv3.Client){"put": put, "watch": watch, "lease": keepLease, "idle": idle}
	operation := operations[flag.Arg(0)]
	if operation == nil || flag.NArg() < 2 {
		errorLog.Fatal("usage: client [--fixed] put|watch|lease|idle HOST:PORT...")
	}

	config := clientv3.Config{Endpoints: flag.Args()[1:], Logger: zap.NewNop()}
	if *fixed {
		// gRPC raises a shorter time to 10 s.
		config.DialKeepAliveTime = 10 * time.Second
		config.DialKeepAliveTimeout = 2 * time.Second
	}
	client, err := clientv3.New(config)
	if err != nil {
		errorLog.Fatal(err)
	}
	operation(client)
}
