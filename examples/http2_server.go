//go:build ignore

// A server for http2_client.go and requests_client.py. It speaks HTTP/1.1, and HTTP/2 without TLS.
//
// With Debian's or Ubuntu's golang-golang-x-net-dev:
//
//	GO111MODULE=off GOPATH=/usr/share/gocode go build http2_server.go
package main

import (
	"flag"
	"fmt"
	"log"
	"net/http"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/h2c"
)

func main() {
	address := flag.String("listen", "127.0.0.1:8080", "address to listen on")
	flag.Parse()

	hello := http.HandlerFunc(func(writer http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(writer, "hello")
	})
	log.Fatal(http.ListenAndServe(*address, h2c.NewHandler(hello, &http2.Server{})))
}
