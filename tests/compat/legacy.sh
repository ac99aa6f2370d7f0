#!/usr/bin/env bash
# Behaviour of release 08086de that a transcript does not show.

source "$TESTS/kit/src/cluster.sh"

test_verify_with_a_name_or_peer_fails_for_a_fault_that_does_not_work() {
  source "$TESTS/compat/rig.sh" 08086de
  playdead --netns n1 dead-host 10.0.0.2 --name 10.0.0.2
  ip netns exec n1 nft delete table netdev playdead-10.0.0.2
  for arguments in 10.0.0.2 '--peer 10.0.0.2:80' '10.0.0.2 --peer 10.0.0.2:80'; do
    ends 3 playdead verify --netns n1 --timeout 200ms $arguments; says 'NOT as expected'
  done
}

test_target_options_are_ignored_with_a_note_where_they_do_not_apply() {
  source "$TESTS/compat/rig.sh" 08086de
  for line in "--nodes missing.toml explain hush" "lab status --netns missing" "--pid 1 generate completions bash"; do
    ends 0 playdead $line; says "note: this subcommand ignores"
  done
}

test_ssh_config_is_found_beside_the_nodes_file_or_else_in_the_working_directory() {
  source "$TESTS/compat/rig.sh" 08086de
  printf '%s\n' '#!/bin/sh' 'echo "$1 $2" >&2; exit 255' >/run/bin/ssh
  chmod +x /run/bin/ssh
  mkdir rig; mv ssh.toml rig; touch ssh.cfg
  ends 1 playdead status --nodes rig/ssh.toml; says "-F /run/work/ssh.cfg (exit"
  touch rig/ssh.cfg
  ends 1 playdead status --nodes rig/ssh.toml; says "-F /run/work/rig/ssh.cfg (exit"
}

# ssh runs the `ProxyCommand` of its configuration file, so root must not read one that the caller supplies.
test_ssh_config_in_the_working_directory_is_used_only_with_the_callers_privileges() {
  source "$TESTS/kit/src/sudo.sh"
  hosts 1
  printf '%s\n' '#!/bin/sh' 'echo "$(id -un) $2" >>/run/ssh.log; exit 255' >/run/bin/ssh
  chmod +x /run/bin/ssh
  install -m 666 /dev/null /run/ssh.log
  # ssh_ran_as [USER FILE]: checks the calls of ssh since the last check.
  ssh_ran_as() { [ "$(sort -u /run/ssh.log)" = "$*" ] || { echo "ssh ran as $(cat /run/ssh.log)"; exit 1; }; : >/run/ssh.log; }
  sudoers "Defaults secure_path=$PATH, env_keep+=PLAYDEAD_NODES" "tester ALL=(root) NOPASSWD: $PLAYDEAD"
  sudo="as_tester sudo $PLAYDEAD"
  mkdir /etc/pd
  printf '%s\n' 'nodes.far = { ssh = "far", ssh-config = "ssh.cfg" }' 'nodes.n1.netns = "n1"' >/etc/pd/cluster.toml
  echo 'steps = [{ run = { command = "true", node = "far" } }]' | cat - /etc/pd/cluster.toml >/etc/pd/scenario.toml
  as_tester touch ssh.cfg
  as_tester ln -s /etc/pd/cluster.toml link.toml

  advice="move ssh.cfg to /etc/pd/ssh.cfg"
  for nodes in /etc/pd/cluster.toml link.toml; do
    ends 1 $sudo --nodes $nodes status; ssh_ran_as; says "$advice"
  done
  ends 1 $sudo run /etc/pd/scenario.toml; ssh_ran_as; says "$advice"
  ends 1 $sudo --nodes /dev/stdin status < <(cat /etc/pd/cluster.toml); ssh_ran_as; says "set an absolute path"
  for caller in DOAS_USER=tester "PKEXEC_UID=$(id -u tester)"; do
    ends 1 env "$caller" PLAYDEAD_NODES=/etc/pd/cluster.toml playdead status --node far; ssh_ran_as; says "$advice"
  done
  # The other nodes remain usable.
  ends 0 $sudo --nodes /etc/pd/cluster.toml dead-host 10.0.0.9 --node n1
  ends 1 $sudo --nodes /etc/pd/cluster.toml heal; ssh_ran_as; says "$advice"
  has_no_rules

  PLAYDEAD_NODES=/etc/pd/cluster.toml ends 1 $sudo status --node far; ssh_ran_as tester /run/work/ssh.cfg
  ends 1 as_tester playdead --nodes /etc/pd/cluster.toml status --node far; ssh_ran_as tester /run/work/ssh.cfg
  install "$PLAYDEAD" capable
  setcap cap_net_admin,cap_sys_admin+ep capable
  ends 1 as_tester ./capable --nodes /etc/pd/cluster.toml status --node far; ssh_ran_as tester /run/work/ssh.cfg

  touch /etc/pd/ssh.cfg
  ends 1 $sudo --nodes /etc/pd/cluster.toml status; ssh_ran_as root /etc/pd/ssh.cfg
}
