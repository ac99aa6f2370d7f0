#!/usr/bin/env bash
# `playdead drill --etcd --jobs`. `src/drill/etcd/split.rs` tests which job gets which round.

source "$TESTS/kit/src/etcd_drill.sh"

# Each copy of the service writes a line to a file in /run/copies, and then runs its arguments.
cat >copy.sh <<'END'
#!/bin/sh
echo "$PLAYDEAD_WORK $(sed -n 's/^0:://p' /proc/self/cgroup) $(readlink /proc/self/ns/net)" |
  tee "/run/copies/$PLAYDEAD_JOB" >"$PLAYDEAD_WORK/copy"
exec "$@"
END
chmod +x copy.sh
mkdir /run/copies

has_two_separate_copies() {
  local field
  for field in 1 2 3; do
    [ "$(cut -d ' ' -f "$field" /run/copies/* | sort -u | wc -l)" = 2 ] || return 1
  done
}

has_left_nothing() {
  local work cgroup
  while read -r work cgroup _; do
    [[ ! -e $work && ! -e $(findmnt -fnt cgroup2 -o TARGET)$cgroup ]] || return 1
  done < <(cat /run/copies/*)
  prints_nothing find /run/netns /etc/netns /var/lib/playdead -mindepth 1 &&
    ! pgrep -f -- '--initial-cluster-token=private-drill|agent\.py|^sleep 30[01]| guard$'
}

test_jobs_need_the_private_lab() {
  echo 'nodes.a = { addresses = ["127.0.0.1"], check = "etcd" }' >nodes.toml
  for cluster in --etcd=etcd://127.0.0.1:2379 '--etcd --nodes nodes.toml'; do
    ends 2 playdead drill $cluster --jobs 2 --request true -- true
    says '--jobs needs a private cluster'
    [ "$(wc -l <<<"$said")" = 1 ]
    ends 0 playdead drill $cluster --jobs 1 --dry-run --request true -- true
  done
}

# tier: slow
test_two_jobs_give_one_report_in_the_serial_order() {
  # With only two failures for `in-a-row`, it does not run.
  drill 3 --etcd --every 500ms --jobs 2 --kinds all-silent,flap-process,dead-process --max-gap 5s --down 6s --recover-within 15s \
    --settle 1s --out record --request ./works.sh -- ./copy.sh ./agent.py --defect pinned
  holds '[.rounds[] | "\(.kind):\(.result)"] ==
    ["no-fault:passed", "all-silent:passed", "flap-process:passed", "dead-process:failed"]'
  holds '[.rounds[1:][].log] == ["output/2.txt", "output/3.txt", "output/4.txt"] and (.failed | length == 1)'
  has_two_separate_copies

  [ "$(grep -oP '<testcase name="\K[a-z-]+(?=")' record/junit.xml | xargs)" = 'no-fault all-silent flap-process dead-process' ]
  [ "$(grep -l 'starting the service' record/output/* | xargs)" = 'record/output/1.2.txt record/output/1.txt' ]
  grep -q '^| drill-.*-job2 ' record/summary.md
  diff <(sort record/work/job{1,2}/copy) <(sort /run/copies/*)
  has_left_nothing
}

# tier: slow
test_an_error_in_one_job_ends_the_drill() {
  drill 1 --etcd --every 500ms --jobs 2 --kinds dead-process,dead-host,all-refused,all-silent --out record --request ./works.sh -- \
    ./copy.sh sh -c 'mkdir /run/fixed && exec ./agent.py'
  grep -q 'job [12]: .*/run/fixed.*move it into $PLAYDEAD_WORK' drill.log
  holds '.outcome == "broken" and .rounds[0].kind == "no-fault" and all(.rounds[]; .kind | startswith("all-") | not)'
  grep -A1 'name="all-silent"' record/junit.xml | grep -q '<skipped'
  has_left_nothing
}

# tier: slow
test_no_lab_is_idle_and_a_signal_or_a_crash_leaves_none() {
  for signal in INT KILL; do
    rm -f /run/copies/*
    set -m
    "$PLAYDEAD" drill --etcd --jobs 9 --kinds dead-host,election --timeout 5m --request 'sleep 300' -- \
      ./copy.sh sh -c 'trap "" HUP; exec sleep 301' >drill.log 2>&1 &
    set +m
    eventually has_two_separate_copies
    [ "$(pgrep -cf -- --initial-cluster-token=private-drill)" = 6 ]
    kill "-$signal" $!
    not wait $!
    eventually has_left_nothing
  done
}
