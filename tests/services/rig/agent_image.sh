#!/usr/bin/env bash
# The example agent as an image, and a user with sudo and Docker who types the drills. For `Machine::run_script`.

source "$TESTS/kit/src/etcd_drill.sh"

echo 'user ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers
# sudo looks up the host name.
echo "127.0.0.1 $HOSTNAME" >>/etc/hosts
chown user . /run/docker.sock

# A script instead of a function, so that $! is the pid of the command.
cat >/run/bin/as_user <<'END'
#!/bin/sh
exec setpriv --reuid user --regid user --init-groups \
  env HOME=/var/local/user USER=user "XDG_RUNTIME_DIR=/run/user/$(id -u user)" "$@"
END
chmod 755 /run/bin/as_user
playdead() { as_user "$PLAYDEAD" "$@"; }

# import_agent ENGINE...: creates localhost/agent, which has no shell and does not run as root.
import_agent() {
  local library
  library=$(/usr/bin/python3 -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')
  {
    printf '%s\n' agent.py /usr/bin/python3 "$library"
    ldd /usr/bin/python3 "$library"/lib-dynload/*.so | grep -oP '\s\K/\S+' | sort -u
  } | tar -chf /run/agent.tar --exclude 'config-3*' --exclude test --files-from - 2>/dev/null
  "$@" import --change 'USER 999' --change 'ENTRYPOINT ["/usr/bin/python3", "/agent.py"]' - localhost/agent </run/agent.tar
}

# is_clean ENGINE...: nothing of a drill remains.
is_clean() {
  prints_nothing "$@" ps --all --quiet && "$@" images | not grep playdead && ip netns list | not grep drill &&
    not pgrep -f '^/usr/bin/python3 /agent.py|playdead guard'
}
