#!/bin/sh
# A copy leads for as long as the process that decided to write rows is alive.
# A test write or a heartbeat file would miss a leader that is blocked in a write, whose row can still arrive.
# Unlike `kill -0`, this test fails for a process that has exited but has not been reaped.
read -r pid <"$PLAYDEAD_WORK/leader.pid" && [ -e "/proc/$pid/exe" ]
