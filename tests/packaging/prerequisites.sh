#!/usr/bin/env bash
# scripts/demo, scripts/test and scripts/provision on machines that lack privileges, kernel support or apt. The programs
# that would install, build or run tests only add their arguments to /run/calls.

mkdir -p /run/clone/{mocks,tests/{kernel,unprivileged},target/{debug,nextest/{default,long}}}
cd /run/clone || exit
mkdir scripts
cp -r "$REPOSITORY"/scripts/{demo,test,testing} scripts
touch tests/{kernel,unprivileged}/main.rs target/{debug/playdead,nextest/unpassed.txt}
install -m 666 /dev/null /run/calls
PATH=$PWD/mocks:$PATH

# mock PATH [COMMAND]
mock() { printf '#!/bin/sh\necho "${0##*/} $*" >>/run/calls\n%s\n' "${2:-}" | install /dev/stdin "$1"; }
mock scripts/provision
mock mocks/cargo 'echo "{\"target_directory\":\"target\"}"'
mock mocks/cargo-nextest
mock mocks/python3 'exit "${NEXTEST_STATUS:-0}"'
mock mocks/sudo 'echo "sudo: a password is required" >&2; exit 1'
chmod -R a+rX .

container_cure='in a container, use `docker run --privileged`'

as_user() { setpriv --reuid=65534 --regid=65534 --clear-groups "$@"; }
without() { setpriv --bounding-set "$1" --inh-caps=-all "${@:2}"; }
# failing SYSTEM_CALL ERRNO COMMAND...
failing() { strace -f -o /dev/null -e "trace=$1" -e "inject=$1:error=$2" "${@:3}"; }

# hide PROGRAM...: scripts no longer find these programs.
hide() {
  echo "EXECIGNORE='$(printf '*/%s:' "$@")'" >/run/hidden
  export BASH_ENV=/run/hidden
}

# demo_stops PATTERN [WRAPPER...]: the demo prints one line, and neither installs nor builds anything.
demo_stops() {
  ends 1 "${@:2}" scripts/demo
  # shellcheck disable=SC2053,SC2154 # The argument is a pattern, and `ends` sets $said.
  [[ $said = demo:\ $1 && $said != *$'\n'* ]] || fail "the demo printed: $said"
  not grep -v '^sudo ' /run/calls
}

test_root_is_told_which_capabilities_it_lacks() {
  demo_stops "root lacks CAP_NET_ADMIN and CAP_SYS_ADMIN here; $container_cure" without -net_admin,-sys_admin
  demo_stops "root lacks CAP_SYS_ADMIN here; $container_cure" without -sys_admin
  demo_stops "root lacks CAP_NET_ADMIN here; $container_cure" without -net_admin
  demo_stops "root lacks CAP_NET_RAW here; $container_cure" without -net_raw
  [ ! -s /run/calls ]
}

test_a_user_is_told_about_sudo_only_if_it_can_help() {
  demo_stops "root lacks CAP_SYS_ADMIN here; $container_cure" \
    without -sys_admin setpriv --reuid=65534 --regid=65534 --clear-groups
  demo_stops 'this needs root, and sudo refused (sudo: a password is required); *full sudo access' as_user
  hide sudo
  demo_stops 'this needs root, and sudo is not installed; run it as root, or install sudo' as_user
}

test_a_security_policy_is_told_from_a_kernel_without_nf_tables() {
  local policy="probably because of seccomp or AppArmor; $container_cure"
  demo_stops "root cannot create namespaces (*not permitted), $policy" failing unshare EPERM
  demo_stops 'the kernel has no nf_tables (*); run `modprobe nf_tables` on the host*' failing socket EPROTONOSUPPORT

  hide nft
  ends 0 scripts/testing/check-privileges demo
  demo_stops 'the kernel has no nf_tables (Protocol not supported); *' failing socket EPROTONOSUPPORT
  demo_stops "root cannot use nf_tables (Permission denied), $policy" failing socket EACCES
}

test_a_read_only_mount_is_named() {
  local cgroups
  cgroups=$(findmnt --first-only --noheadings --types cgroup2 --output TARGET)
  mount -o remount,bind,ro "$cgroups"
  demo_stops "cgroup v2 is read-only at $cgroups; $container_cure"
  umount --all --lazy --types cgroup2
  demo_stops 'cgroup v2 is not mounted; mount it at /sys/fs/cgroup*'
  mount --bind -o ro /proc/sys /proc/sys
  demo_stops "/proc/sys is read-only; $container_cure"
}

test_without_privileges_the_other_tests_run_and_the_run_fails() {
  local obstacle="root lacks CAP_SYS_ADMIN here; $container_cure"
  ends 1 without -sys_admin scripts/test
  says "test: could not run the privileged tests (kernel, doc examples): $obstacle"$'\ntest: FAILED after'
  grep -x 'provision build test-unprivileged' /run/calls
  grep -e '--locked --lib --test unprivileged --list-type' /run/calls
  grep run_nextest.py /run/calls
  not grep -e --doc -e sudo /run/calls

  NEXTEST_STATUS=100 ends 100 without -sys_admin scripts/test
  says 'could not run the privileged tests'
  # nextest's code for a filter that matches nothing.
  NEXTEST_STATUS=4 ends 1 without -sys_admin scripts/test heal::
  says 'could not run the privileged tests (kernel)'

  : >/run/calls
  ends 1 without -sys_admin scripts/test kernel
  says 'could not run the privileged tests (kernel)'
  [ ! -s /run/calls ]
}

test_the_unit_and_unprivileged_tests_need_no_sudo() {
  for binaries in unit unprivileged 'unit unprivileged'; do
    # shellcheck disable=SC2086 # One argument for each binary.
    ends 0 as_user scripts/test $binaries
    says 'test: passed'
  done
  [ "$(grep -c run_nextest.py /run/calls)" = 3 ]
  not grep sudo /run/calls
}

test_without_apt_provision_names_only_what_is_missing() {
  cp "$REPOSITORY/scripts/provision" scripts
  cp -r "$REPOSITORY"/{Cargo.toml,.config} .
  mock mocks/cargo 'echo cargo 999.0.0'
  mock mocks/cargo-nextest 'echo cargo-nextest 999.0.0'

  hide apt-get dpkg dpkg-query
  ends 0 scripts/provision build run test test-unprivileged deb:python3 deb:curl
  # So every package of the demo and the quick tests is checked.
  [ "$said" = 'provision: everything that is needed is installed' ] || fail "$said"
  ends 0 scripts/provision deb:zookeeper
  says 'assuming that it has the equivalents of these Debian packages: zookeeper'

  hide apt-get dpkg dpkg-query etcdctl nft
  mock mocks/pkg-config '[ "$2" != libnftnl ]'
  echo 'raise ImportError' >mocks/pytest.py
  PYTHONPATH=mocks LC_ALL=C ends 1 scripts/provision build run test
  says 'package manager: etcdctl, nft, pytest for /usr/bin/python3, the development files of libnftnl'
}

test_provision_installs_the_other_packages_if_apt_has_no_vagrant() {
  cp "$REPOSITORY/scripts/provision" scripts
  hide vagrant
  mock mocks/dpkg-query
  mock mocks/apt-get 'case "$*" in *update) touch updated ;; *vagrant*) [ -e debian ] && [ -e updated ] ;; esac'
  ends 0 scripts/provision vagrant deb:hello
  says 'not installing Vagrant' --no-vagrant
  grep 'install -y .* hello$' /run/calls

  rm updated
  touch debian
  ends 0 scripts/provision vagrant deb:hello
  grep 'install -y .* hello vagrant vagrant-libvirt$' /run/calls
}
