#!/usr/bin/env bash
# `playdead ... -- COMMAND` without a sudo prefix, on a real etcd.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"

# tier: slow
test_leader_is_found_with_the_callers_certificate() {
  hosts 3
  nodes 3 'check = "etcd", cacert = "etcd.crt"'
  openssl req -x509 -newkey rsa:2048 -nodes -keyout etcd.key -out etcd.crt -subj /CN=etcd \
    -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:10.0.0.1,IP:10.0.0.2,IP:10.0.0.3 2>openssl.log
  for i in 1 2 3; do
    start_etcd $i 3 --cert-file etcd.crt --key-file etcd.key \
      --listen-client-urls https://0.0.0.0:2379 --advertise-client-urls https://10.0.0.$i:2379
  done
  becomes 'n1:yes/yes n2:yes/yes n3:yes/yes leader:n'
  as_tester playdead partition --isolate leader --nodes nodes.toml --json --require-hits -- \
    sh -c 'until [ -e done ]; do sleep 0.05; done' 2>report &
  eventually grep -q groups report
  becomes "$(head -1 report | jq -r '.groups[0][0]'):yes/no"
  touch ./done
  wait $!

  becomes 'n1:yes/yes n2:yes/yes n3:yes/yes leader:n'
  ETCDCTL_CACERT=etcd.crt ends 0 as_tester playdead dead-host 'etcd://10.0.0.1:2379?others' --no-require-hits -- true
  says 'm2 (10.0.0.2), m3 (10.0.0.3)'
  ends 0 as_tester playdead quorum etcd://10.0.0.2:2379 --netns n1 --cacert etcd.crt --wait 60s
  says m1 m2 m3
  chmod 600 etcd.crt
  ends 1 as_tester playdead partition --isolate leader --nodes nodes.toml -- true
  says etcd.crt 'Permission denied'
  has_no_rules
}

test_lab_nodes_are_peers_and_targets() {
  ends 0 playdead lab up --etcd 3
  ends 0 as_tester playdead --json dead-host etcd1 --node agent --no-require-hits -- true
  says '"place":"lab-agent"' 10.77.0.11
  ends 0 as_tester playdead --json partition etcd1 etcd2,etcd3 --no-require-hits -- true
  says '"place":"lab-etcd1"' '"place":"lab-etcd3"'
  ends 0 playdead quorum --wait "${DEADLINE}s"
  sudoers 'tester ALL=(ALL) NOPASSWD: ALL'
  # A put alone may finish before etcdctl has dialled etcd1.
  etcdctl="etcdctl --endpoints etcd1:2379,etcd2:2379 --dial-timeout ${DEADLINE}s --command-timeout ${DEADLINE}s"
  echo "$etcdctl lock held sleep 1 && $etcdctl put k v" >/run/put.sh
  chmod 644 /run/put.sh
  put='--node agent --inside --require-hits -- sh /run/put.sh'
  ends 0 as_tester playdead dead-host etcd1 $put
  says OK
  ends 0 as_tester sudo "$PLAYDEAD" dead-host etcd1 $put
  says OK
  ends 4 as_tester sudo "$PLAYDEAD" dead-host etcd1 --node agent -- "$PLAYDEAD" lab exec agent -- true
  says '`--node NODE --inside`'
  ends 0 as_tester playdead partition etcd1 agent $put
  says OK
  has_no_rules
  ends 0 playdead lab down --purge
}

# is_as_outside CALLER...: drill's commands have the credentials, limits and variables of a program that the caller starts.
is_as_outside() {
  # Not a shell script, because dash would drop the variables.
  install /dev/stdin show <<'END'
#!/usr/bin/python3
import os, sys
with open(sys.argv[1], "w") as file:
    file.writelines(line for line in open("/proc/self/status") if line.startswith(("Uid", "Gid", "Groups", "Umask")))
    print(open("/proc/self/limits").read(), os.environ["app.mode"], os.environ["1st-choice"], file=file)
END
  local caller=(env 'app.mode=blue green' $'1st-choice=\'$a\n')
  # sudo lowers the hard limit on core files to 0, and root may lack CAP_SYS_RESOURCE to raise it.
  caller+=(prlimit --core=0 --nofile=777:888 --msgqueue=4321 "$@")
  rm -f outside service setup server
  umask 007
  "${caller[@]}" ./show outside
  ends 1 "${caller[@]}" playdead drill --etcd --setup './show setup' --request false -- ./show service
  ends 1 "${caller[@]}" playdead drill --server './show server && exit 1' -- true
  for file in setup service server; do diff outside $file; done
}

test_a_drills_commands_get_what_the_callers_process_has() {
  sudoers 'Defaults umask=0077, rlimit_msgqueue="1000,4321"' 'ALL ALL=(ALL) NOPASSWD: ALL'
  # The user database lists neither 4242 nor 4343, and the process lacks the group that it does list.
  usermod --append --groups games tester
  local caller=(prlimit --core=0 setpriv --reuid tester --regid 4242 --groups 4343)
  is_as_outside "${caller[@]}"
  grep -P '^Groups:\t4343 $' service

  ip netns add target
  "${caller[@]}" env app.mode=a 1st-choice=b ./show outside
  ends 0 "${caller[@]}" env app.mode=a 1st-choice=b \
    playdead dead-host 10.0.0.1 --netns target --inside --no-require-hits -- ./show inside
  diff outside inside
  ip netns delete target
}

test_a_drills_commands_get_every_variable_without_sudo() {
  chown root .
  is_as_outside
}
