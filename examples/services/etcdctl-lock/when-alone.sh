#!/bin/sh
# The lock has expired, so another machine may run the job.
if curl -s -o /dev/null 127.0.0.1:8000; then echo "the job is still running"; exit 1; fi
