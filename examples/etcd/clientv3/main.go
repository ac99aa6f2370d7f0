//go:build ignore

// Writes a key, watches a key or keeps a lease alive with etcd's Go client.
//
// By default, a request has no deadline and a connection has no keepalive, so nothing notices a silent member. --fixed
// sets both. With only the deadline, every third request would keep going to that member.
//
// The import path is that of etcd 3.4, as in the package golang-etcd-server-dev of Debian 12 and Ubuntu 24.04:
//
//	GO111MODULE=off GOPATH=/usr/share/gocode go build -o client main.go
//	./client [--fixed] put|watch|lease HOST:PORT...
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"time"

	"go.etcd.io/etcd/clientv3"
)

const (
	interval = 250 * time.Millisecond
	leaseTTL = 15
)

var fixed = flag.Bool("fixed", false, "set a deadline and a keepalive")

// Importing clientv3 3.4 changes the format of the standard logger.
var errorLog = log.New(os.Stderr, "error: ", 0)

func requestContext() (context.Context, context.CancelFunc) {
	if *fixed {
		return context.WithTimeout(context.Background(), time.Second)
	}
	return context.WithCancel(context.Background())
}

func put(client *clientv3.Client) {
	for {
		ctx, cancel := requestContext()
		response, err := client.Put(ctx, "greeting", "hello")
		cancel()
		if err != nil {
			errorLog.Print(err)
		} else {
			fmt.Printf("wrote through %x\n", response.Header.MemberId)
		}
		time.Sleep(interval)
	}
}

// The library resumes the watch after a lost connection.
func watch(client *clientv3.Client) {
	for response := range client.Watch(context.Background(), "counter") {
		if err := response.Err(); err != nil {
			errorLog.Print(err)
		}
		for _, event := range response.Events {
			fmt.Printf("received %s through %x\n", event.Kv.Value, response.Header.MemberId)
		}
	}
	errorLog.Fatal("the watch has ended")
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
	operations := map[string]func(*clientv3.Client){"put": put, "watch": watch, "lease": keepLease}
	operation := operations[flag.Arg(0)]
	if operation == nil || flag.NArg() < 2 {
		errorLog.Fatal("usage: client [--fixed] put|watch|lease HOST:PORT...")
	}

	config := clientv3.Config{Endpoints: flag.Args()[1:]}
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
