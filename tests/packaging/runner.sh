#!/usr/bin/env bash
# Imitates a GitHub runner: the action's files without git history, passwordless sudo, and a cache between jobs.

ip link set lo up
sudoers 'root ALL=(ALL) ALL' 'tester ALL=(root) NOPASSWD: ALL'
mkdir action caches
cp -r "$REPOSITORY"/{action.yml,Cargo.toml,Cargo.lock,README.md,scripts,src} action
chmod -R a+rX action
cp "$PLAYDEAD" built
mount -t tmpfs -o mode=755 tmpfs /usr/local/bin
install -m 666 /dev/null builds

cat >/run/bin/cargo <<END
#!/bin/bash
[ "\$1" != --version ] || exec echo cargo 1.999.0
[[ "\$*" = 'install --locked --no-track --path . --root '* && -e Cargo.lock && -z \$RUSTFLAGS ]] || exit 1
echo >>'$PWD/builds'
[ -z "\$BUILD_STATUS" ] || exit "\$BUILD_STATUS"
install -D '$PWD/built' "\${*: -1}/bin/playdead"
END
chmod 755 /run/bin/cargo

has_builds() { [ "$(wc -l <builds)" = "$1" ]; }

# run_step NUMBER: runs that `run:` line of action.yml.
run_step() {
  local command
  command=$(sed -n "s/^ *run: '\(.*\)'$/\1/p" action/action.yml | sed -n "$1p")
  GITHUB_ACTION_PATH=$PWD/action RUNNER_TEMP=$PWD/job GITHUB_OUTPUT=$PWD/job/outputs as_tester bash -ec "${command:?}"
}

run_job() {
  local key path
  rm -rf job /usr/local/bin/playdead
  install -d -o tester job
  run_step 1 || return
  key=$(sed -n 's/^key=//p' job/outputs) path=$(sed -n 's/^path=//p' job/outputs)
  [ ! -e "caches/${key:?}" ] || cp -a "caches/$key" "$path"
  run_step 2 || return
  [ -e "caches/$key" ] || cp -a "$path" "caches/$key"
}
