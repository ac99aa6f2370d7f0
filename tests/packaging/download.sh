#!/usr/bin/env bash
# Checksum verification in scripts/download and scripts/provision. A stand-in for curl serves the files in site/.

mkdir -p /run/clone/{scripts,mocks,site}
cd /run/clone || exit
cp "$REPOSITORY"/scripts/{download,provision} scripts
printf '#!/bin/bash\nurl=${!#}\ncat "site/${url##*/}"\n' >mocks/curl
printf '#!/bin/sh\necho installed\n' >mocks/dpkg-query
printf '#!/bin/sh\necho amd64\n' >mocks/dpkg
chmod +x mocks/*
for client in micromamba mamba conda; do ln -s /bin/false "mocks/$client"; done
PATH=$PWD/mocks:$PATH
unset PLAYDEAD_THIRD_PARTY_ETCD

site=https://localhost
echo content >site/tool
good=$(sha256sum <site/tool | cut -d ' ' -f 1)
wrong=$(sha256sum </dev/null | cut -d ' ' -f 1)

# accepts CHECKSUM
accepts() {
  ends 0 scripts/download "$site/tool" "$1" saved
  cmp site/tool saved
  rm saved
}

# refuses CHECKSUM MESSAGE
refuses() {
  ends 1 scripts/download "$site/tool" "$1" saved
  says "$2"
  [ ! -e saved ]
}

test_a_good_checksum_is_accepted_in_each_format() {
  accepts "$good"
  for text in "$good" "$good *tool\n" "$good  ./tool\n" "$wrong  tool.sig\n$wrong  other-tool\n$good  tool\n"; do
    printf %b "$text" >site/sums
    accepts "$site/sums"
  done
}

test_a_wrong_checksum_is_refused() {
  refuses "$wrong" "expected $wrong, got $good"
  printf '%s\n' "$good  other" "$wrong  tool" >site/sums
  refuses "$site/sums" "expected $wrong, got $good"
}

test_an_absent_checksum_is_refused() {
  refuses '' 'no SHA-256 is known'
  refuses "$site/sums" "cannot fetch $site/sums"
  for text in '' '<html>' "$good  other"; do
    printf %s "$text" >site/sums
    refuses "$site/sums" 'has no SHA-256 for tool'
  done
}

test_provision_installs_only_a_verified_etcd_from_its_publisher() {
  local release=etcd-v3.5.1-linux-amd64
  mkdir "$release"
  echo '#!/bin/sh' >"$release/etcd"
  tar -czf "site/$release.tar.gz" "$release"

  echo "$wrong  $release.tar.gz" >site/SHA256SUMS
  ends 1 scripts/provision etcd:3.5.1
  says 'wrong SHA-256' 'set PLAYDEAD_THIRD_PARTY_ETCD=1'
  [ ! -e target/tools/etcd-3.5.1 ]

  sha256sum "site/$release.tar.gz" >site/SHA256SUMS
  ends 0 scripts/provision etcd:3.5.1
  cmp "$release/etcd" target/tools/etcd-3.5.1/etcd
}
