#!/bin/sh
exec python3 tooz_leader.py
