//go:build ignore

// Runs a job as the winner of an election of etcd's concurrency package, and exits when its session is done.
//
// The client looks for an expired lease only once a second, so the session can outlast the lease. With FIXED=1, the
// winner therefore waits before it starts the job. The margin assumes that a reply takes less than a second.
//
//	go mod init leader && go get go.etcd.io/etcd/client/v3 && go build -o clientv3-leader main.go
package main

import (
	"context"
	"log"
	"net/http"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const ttl = 10

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func runJob() {
	check(http.ListenAndServe("127.0.0.1:8000", http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})))
}

func main() {
	client, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(os.Getenv("ETCD_ENDPOINTS"), ",")})
	check(err)
	session, err := concurrency.NewSession(client, concurrency.WithTTL(ttl))
	check(err)

	// Also while campaigning: Campaign keeps waiting after the session has expired, and can then succeed.
	go func() {
		<-session.Done()
		log.Fatal("the session is done")
	}()

	check(concurrency.NewElection(session, "job").Campaign(context.Background(), os.Getenv("PLAYDEAD_COPY")))
	if os.Getenv("FIXED") != "" {
		time.Sleep(2 * time.Second)
	}
	runJob()
}
