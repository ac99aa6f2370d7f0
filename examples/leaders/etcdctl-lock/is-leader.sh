#!/bin/sh
# The job runs on this copy's host.
exec curl -sS -o /dev/null 127.0.0.1:8000
