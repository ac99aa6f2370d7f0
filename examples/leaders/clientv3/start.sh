#!/bin/sh
exec env PATH="$PATH:." clientv3-leader
