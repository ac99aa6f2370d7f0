#!/usr/bin/env bash
# Starts HTTP servers at port 8080 of n1 and n2. `routes N LINE...` sets the responses of one.

routes() {
  printf '%s\n' "${@:2}" >routes
  mv routes "routes$1"
}
serve() { spawn "$1" http /usr/bin/python3 "$TESTS/kernel/scenario/http_server.py" 8080 "routes$1"; }
hosts 2
for i in 1 2; do
  routes $i "/ 200"
  serve $i
done
for i in 1 2; do eventually curl -sf 10.0.0.$i:8080; done
