#!/usr/bin/env bash
# A machine whose hosts file maps its own name to loopback.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/echo.sh"

mount -t tmpfs tmpfs /etc/netns
mkdir /etc/netns/n2
printf '127.0.0.1 localhost\n127.0.1.1 box2.example.com box2\n127.0.0.2 alias\n127.0.2.1 vagrant\n' >/etc/netns/n2/hosts

# covers ARGUMENT...: the fault in n2 has both addresses of that machine.
covers() {
  ends 0 "$@" --netns n2 --dry-run
  says 10.0.0.2 fd00::2
}

test_other_machines_lose_a_host_that_fails_by_its_own_name() {
  cat >check <<'END'
for address in 10.0.0.2 fd00::2; do
  ip netns exec n1 bash -c "timeout 1 bash -c ': </dev/tcp/$address/7000'; [ \$? = 124 ]" || exit 9
done
END
  serve
  ends 0 playdead dead-host box2 --netns n2 --privileged -- sh check
  eventually reachable
}

test_every_kind_and_spelling_covers_the_machine() {
  for fault in 'dead-host box2.example.com' 'dead-host box2:7000' 'unreachable box2' 'rebooted box2' 'hush box2:7000' \
    'dead-process box2:7000' 'hung-process box2:7000' 'lossy box2 --percent 50' 'slow box2 --delay 1ms' \
    'dead-host 10.0.0.1 fd00::1 --with box2'; do
    covers playdead $fault
  done
  covers unshare --uts sh -c 'echo vagrant >/proc/sys/kernel/hostname; exec "$@"' sh playdead dead-host vagrant
}

test_a_loopback_address_and_its_other_names_stay_on_loopback() {
  for peer in 127.0.1.1 localhost alias vagrant; do
    ends 0 playdead dead-host $peer --netns n2 --dry-run
    [[ $said != *10.0.0.2* ]]
  done
}
