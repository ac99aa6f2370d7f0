#!/bin/sh
# The port opens before the server has elected itself.
exec curl -sSf '127.0.0.1:8500/v1/catalog/nodes?consistent'
