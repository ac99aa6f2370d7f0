#!/bin/sh
# The job is a web server on this copy's host.
exec curl -sSf -o /dev/null 127.0.0.1:8000
