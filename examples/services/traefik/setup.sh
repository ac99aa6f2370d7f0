#!/bin/sh -e
# Creates the route.
etcdctl put traefik/http/routers/r/rule 'PathPrefix(`/`)'
etcdctl put traefik/http/routers/r/service ping@internal
etcdctl put traefik/http/routers/r/middlewares/0 stamp
