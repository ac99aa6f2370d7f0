#!/bin/sh
exec python3 aetcd_leader.py
