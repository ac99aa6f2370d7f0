//go:build ignore

// Fetches a URL five times a second over HTTP/2 without TLS.
//
// The client has a timeout, but that cancels only the request. By default, the next request reuses the same dead
// connection (https://go.dev/issue/30702). --fixed pings a silent connection, and closes it if there is no reply.
//
// With Debian's or Ubuntu's golang-golang-x-net-dev:
//
//	GO111MODULE=off GOPATH=/usr/share/gocode go build http2_client.go
package main

import (
	"context"
	"crypto/tls"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"time"

	"golang.org/x/net/http2"
)

func get(client *http.Client, url string) (string, error) {
	response, err := client.Get(url)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("unexpected status %s", response.Status)
	}
	_, err = io.Copy(io.Discard, response.Body)
	return response.Proto + " " + response.Status, err
}

func main() {
	fixed := flag.Bool("fixed", false, "close a connection that does not answer pings")
	flag.Parse()
	if flag.NArg() != 1 {
		fmt.Fprintln(os.Stderr, "usage: http2_client [--fixed] URL")
		os.Exit(2)
	}

	transport := &http2.Transport{
		AllowHTTP: true,
		DialTLSContext: func(ctx context.Context, network, address string, _ *tls.Config) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, address)
		},
	}
	if *fixed {
		transport.ReadIdleTimeout = 500 * time.Millisecond
		transport.PingTimeout = time.Second
	}
	client := &http.Client{Transport: transport, Timeout: time.Second}
	for {
		if status, err := get(client, flag.Arg(0)); err != nil {
			fmt.Fprintln(os.Stderr, err)
		} else {
			fmt.Println(status)
		}
		time.Sleep(200 * time.Millisecond)
	}
}
