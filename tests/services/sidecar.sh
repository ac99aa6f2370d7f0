#!/usr/bin/env bash
# The shell steps of sidecar.rs.

# build_image: imports the binary and its libraries as the image `playdead`.
build_image() {
  install -D "$PLAYDEAD" /run/sidecar/usr/bin/playdead
  for library in $(ldd "$PLAYDEAD" | grep -o '/[^ ]*'); do install -D "$library" "/run/sidecar$library"; done
  strip /run/sidecar/usr/bin/playdead
  tar -C /run/sidecar -c . | docker import - playdead
}

# run_clients GO_TEST SERVER_ADDRESS SIDECAR_COMMAND...
run_clients() {
  source "$TESTS/kit/src/cluster.sh"
  echo "$1" >sidecar_test.go
  cp -r "$REPOSITORY/clients/python/playdead" .
  printf '%s\n' 'module sidecar' 'require playdead v0.0.0' 'replace playdead => "'"$REPOSITORY"'/clients/go"' >go.mod
  GOCACHE=/run/go GOPATH=/run/go GOFLAGS=-mod=mod GOPROXY=off GOWORK=off go test -c -o go-client
  mkdir /run/only
  ln -s "$(command -v docker)" /run/only
  as_user() { setpriv --reuid nobody --regid "$(stat -c %g /run/docker.sock)" --clear-groups env -i PATH=/run/only "$@"; }
  ends 0 as_user ./go-client -test.v
  says '--- PASS: TestSidecar' 'another PID namespace'
  ends 0 as_user /usr/bin/python3 -B -c '
import socket, sys, playdead
with playdead.Session(sys.argv[1:], require_hits=True) as session, session.dead_process(":2379"), socket.socket() as client:
    assert client.connect_ex(("'"$2"'", 2379)) == 111
' "${@:3}"
}
