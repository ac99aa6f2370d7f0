#!/usr/bin/env bash
# The step of scripts/vagrant-provision that installs playdead. A small C program stands in for playdead, and each
# broken build is an edited copy, so the errors come from the real kernel and dynamic loader.
# The tests that build a package need dpkg-deb, which the quick tier must not.

mkdir -p /run/vagrant/{scripts,mocks,target/release,target/debian}
cd /run/vagrant || exit
cp "$REPOSITORY/scripts/vagrant-install" scripts
gcc -x c -o working - <<<'int puts(const char *); int main(void) { puts("playdead 1.2.3"); }'
architecture=amd64

mount -t tmpfs tmpfs /usr/local
install -D working /usr/local/bin/playdead
printf '#!/bin/sh\necho "$@" >>apt-calls\nexit 100\n' >mocks/apt-get
printf '#!/bin/sh\necho %s\n' "$architecture" >mocks/dpkg
chmod +x mocks/*
ln -s /bin/false mocks/cargo
export PATH=$PWD/mocks:/usr/bin LC_ALL=C
hash -r

# build_package BINARY ARCHITECTURE
build_package() {
  install -D "$1" package/usr/bin/playdead
  install -d package/DEBIAN
  printf '%s\n' 'Package: playdead' 'Version: 1.2.3' "Architecture: $2" 'Maintainer: test' 'Description: test' \
    >package/DEBIAN/control
  dpkg-deb -Znone --build package target/debian
}

# refuses TEXT...
refuses() {
  ends 1 scripts/vagrant-install
  says "$@" "playdead_*_$architecture.deb" 'scripts/package on Debian 12'
  cmp working /usr/local/bin/playdead
  [ "$(ls -A /usr/local)" = bin ]
}

# refuses_binary_and_package BINARY REASON
refuses_binary_and_package() {
  install "$1" target/release/playdead
  refuses 'target/release/playdead cannot run' "$2"

  build_package "$1" "$architecture"
  refuses '.deb cannot run' "$2"
  [ ! -e apt-calls ]
}

test_a_working_binary_is_installed() {
  sed 's/playdead 1.2.3/playdead 4.5.6/' working >newer
  install newer target/release/playdead
  ends 0 scripts/vagrant-install
  says 'installed playdead 4.5.6'
  cmp newer /usr/local/bin/playdead
}

# tier: slow
test_a_build_for_another_architecture_is_refused() {
  cp working broken
  # Sets the ELF machine to VAX, which no emulator registers with binfmt_misc.
  printf '\x4b\x00' | dd of=broken bs=1 seek=18 conv=notrunc status=none
  refuses_binary_and_package broken 'Exec format error'
}

# tier: slow
test_a_build_for_a_newer_glibc_is_refused() {
  sed 's/GLIBC_2/GLIBC_9/g' working >broken
  refuses_binary_and_package broken GLIBC_9
}

# tier: slow
test_a_build_with_a_missing_library_is_refused() {
  sed 's/libc\.so/libQ.so/g' working >broken
  refuses_binary_and_package broken libQ.so
}

# tier: slow
test_only_a_package_for_this_architecture_reaches_apt() {
  refuses 'found no package'

  build_package working vax
  refuses "is not a package for $architecture"

  build_package working "$architecture"
  touch -d tomorrow target/debian/*_vax.deb
  refuses "apt cannot install target/debian/playdead_1.2.3_$architecture.deb"
}
