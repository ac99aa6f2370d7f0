#!/bin/sh
# A copy leads for as long as the process that started the job is alive.
# Unlike `kill -0`, this test fails for a process that has exited but has not been reaped.
read -r pid <"$PLAYDEAD_WORK/leader.pid" && [ -e "/proc/$pid/exe" ]
