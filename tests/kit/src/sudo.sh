#!/usr/bin/env bash
# Creates the user `tester` in a private /etc. sudo allows only `playdead session`.

cp -a /etc /run/etc
mount --bind /run/etc /etc
useradd --no-log-init --home-dir "$PWD" tester
chown tester .
# sudo looks up the host name.
echo "127.0.0.1 $HOSTNAME" >>/etc/hosts

# sudoers LINE...: replaces the sudo policy.
sudoers() { printf '%s\n' 'Defaults use_pty, !syslog' "$@" >/etc/sudoers; }
sudoers "tester ALL=(root) NOPASSWD: $PLAYDEAD session"

# A script instead of a function, so that $! is the pid of the command.
cat >/run/bin/as_tester <<'END'
#!/bin/sh
exec setpriv --reuid tester --regid tester --init-groups "$@"
END
chmod 755 /run/bin/as_tester

has_no_rules() { { nft list tables && ip -all netns exec nft list tables; } | not grep ^table; }
