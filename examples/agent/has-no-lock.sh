#!/bin/sh
# For --when-alone: the agent has stopped claiming the lock.
claim=$(curl -sS 127.0.0.1:8000/lock) || exit
[ -z "$claim" ] || { echo "the agent still claims the lock"; exit 1; }
