#!/usr/bin/env bash
# The Go client: its format, its tests, and the example in its README.md as a module that uses it.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"

# The Go column of `tests/kernel/verdict/endings/table.sh`.
test_the_client_gets_every_verdict() {
  cp "$TESTS/kernel/verdict/endings/client_test.go" .
  printf '%s\n' 'module endings' 'require playdead v0.0.0' 'replace playdead => "'"$REPOSITORY"'/clients/go"' >go.mod
  GOCACHE=/run/go GOPATH=/run/go GOFLAGS=-mod=mod GOPROXY=off GOWORK=off go test -c -o /run/bin/go-client
  . "$TESTS/kernel/verdict/endings/stall.sh"
  . "$TESTS/kernel/verdict/endings/table.sh"
  column go
}
