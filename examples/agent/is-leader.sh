#!/bin/sh
# For --leads: this copy of the agent claims the lock.
[ -n "$(curl -sS 127.0.0.1:8000/lock)" ]
