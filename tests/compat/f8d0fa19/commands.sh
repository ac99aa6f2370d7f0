#!/usr/bin/env bash
# Command lines for release f8d0fa19. The nodes come from playdead.toml.

# The final documents have `verdict`, `hit_by` and `gaps`.
get=(curl -so /dev/null 10.0.0.2)
inside=(--node n1 --inside --name held --json)
record_held dead-process n2:80 "${inside[@]}" --scope command --require-hits -- "${get[@]}"
record_held slow n2 --delay 1ms "${inside[@]}" --require-hits -- true
record flap dead-host 10.0.0.9 --node n1 --name flap --down 10ms --up 10ms --cycles 1 --json 3>&1 |
  jq -cn 'input | .stdout |= {verdict, hit_by, gaps}' >&3
playdead dead-host 10.0.0.0/24 --except 10.0.0.1 --node n1 --name gap --for 10m --json |
  jq -cn '{gap_names_the_exception: input.gaps | any(contains("10.0.0.1"))}' >&3
record heal gap --node n1 --json

# A health check is no hit.
record dead-process n2:80 --node n1 --privileged --require-hits -- playdead quorum --from n1 --timeout 1s

# Only a ping tells a dead host from a hushed process.
playdead dead-host n2 --name unpinged --for 10m
sysctl -qw net.ipv4.ping_group_range="1 0"
PLAYDEAD=setpriv record --bounding-set -net_raw playdead probe n2:80 --timeout 100ms --expect hush --json 3>&1 |
  jq -cn 'input | .stdout |= (.verdict | {expect, met, inconclusive})' >&3
record heal unpinged --json

record dead-process 'redis://10.0.0.2/0;10.0.0.3' --node n1 --dry-run

# The record of a failed run keeps the files of its commands, and the times of their output.
echo 'steps = [{ run.command = "echo kept | tee $PLAYDEAD_WORK/file; false" }]' >failing.toml
record run failing.toml --privileged --out record
jq -cn --rawfile work record/work/file '{$work}' >&3
grep -qE '^ *[0-9.]+ s  kept$' record/output/1.timed.txt

# Members that share an address and a cgroup. A node's name means its process.
start_members
record partition p7000 p7001 --nodes processes.toml --name split --for 10m --json
record heal split --netns n1 --json
for kind in dead-host unreachable rebooted 'lossy --percent 5' 'slow --delay 1ms'; do
  # shellcheck disable=SC2086
  record $kind p7001 --node p7001 --nodes processes.toml --name member --dry-run --json
done
are_members_restored

# After Ctrl-C from a terminal, playdead heals and then dies of SIGINT. The bell shows that COMMAND has started.
/usr/bin/python3 - >&3 <<'END'
import json, os, pty
pid, terminal = pty.fork()
if pid == 0:
    command = ["sh", "-c", "printf '\\a'; exec sleep infinity"]
    os.execvp("playdead", ["playdead", "dead-host", "10.0.0.9", "--node", "n1", "--privileged", "--", *command])
while os.read(terminal, 1) != b"\a":
    pass
os.write(terminal, b"\x03")
print(json.dumps({"status_after_ctrl_c": os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])}))
END
