#!/usr/bin/env bash
# The step of scripts/vagrant-provision that installs playdead. A small C program stands in for playdead, and each
# broken build is an edited copy, so the errors come from the real kernel and dynamic loader.
# The tests that build a package need dpkg-deb, which the quick tier must not.
#
# The tests of the Vagrantfile's choice of box run the real Vagrant against libvirt's test driver, which has no VMs.
# They, and no others, are in the extra tier, because `scripts/test --no-vagrant` recognizes them by that.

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

use_vagrant() {
  command -v vagrant || fail "Vagrant is missing; run scripts/provision vagrant, or use scripts/test --no-vagrant"
  cp "$REPOSITORY/Vagrantfile" .
  cp "$REPOSITORY/scripts/vagrant-provision" scripts
  export VAGRANT_HOME=$PWD/home VAGRANT_CHECKPOINT_DISABLE=1 VAGRANT_DEFAULT_PROVIDER=libvirt
  export LIBVIRT_DEFAULT_URI=test:///default
  unset PLAYDEAD_{BOX,BOX_URL,ETCD}
}

# build_box FILE: a box whose Vagrantfile reports that it was loaded. With $STOP, it then ends Vagrant.
build_box() {
  mkdir -p box "$(dirname "$1")"
  echo '{"provider": "libvirt", "format": "qcow2", "virtual_size": 1}' >box/metadata.json
  echo "STDERR.puts 'loaded the box $1'; exit!(7) if ENV['STOP']" >box/Vagrantfile
  touch box/box.img
  tar -C box -cf "$1" .
}

# tier: extra
test_up_without_a_box_says_once_how_to_get_one() {
  use_vagrant
  ends 0 vagrant validate
  ends 1 vagrant up
  says 'no box for the provider libvirt' scripts/vagrant-box PLAYDEAD_BOX_URL
  [[ $(grep -c 'no box' <<<"$said") = 1 && $said != *debian/bookworm64* ]] || fail "$said"

  build_box cached.box
  vagrant box add --name debian/bookworm64 cached.box
  ends 1 vagrant up
  says 'export PLAYDEAD_BOX=debian/bookworm64'
  PLAYDEAD_BOX=debian/bookworm64 STOP=1 ends 7 vagrant up etcd1
  says 'loaded the box cached.box'
}

# tier: extra
test_the_built_box_is_the_default_only_for_libvirt() {
  local file=target/vagrant/playdead-bookworm64.box
  use_vagrant
  build_box $file
  printf '#!/bin/sh\n[ "$1" != --version ] || echo 7.0.0\n' >mocks/VBoxManage
  chmod +x mocks/VBoxManage
  ends 1 vagrant up --provider virtualbox
  says 'no box for the provider virtualbox'

  STOP=1 ends 7 vagrant up etcd1
  says "Successfully added box 'playdead-bookworm64'" "loaded the box $file"

  # Vagrant now has its own copy. The test driver cannot store it.
  rm $file
  ends 1 vagrant up etcd1
  says "loaded the box $file" 'Uploading base box image'
}

# tier: extra
test_the_variables_override_the_built_box() {
  use_vagrant
  build_box target/vagrant/playdead-bookworm64.box
  build_box own.box
  PLAYDEAD_BOX=own PLAYDEAD_BOX_URL=$PWD/own.box STOP=1 ends 7 vagrant up etcd1
  says "Successfully added box 'own'" 'loaded the box own.box'
  PLAYDEAD_BOX_URL=$PWD/own.box STOP=1 ends 7 vagrant up etcd1
  says "Successfully added box 'debian/bookworm64'" 'loaded the box own.box'
}

# tier: extra
test_a_machine_from_the_registrys_box_needs_no_box() {
  local machine=.vagrant/machines/etcd1/libvirt id=00000000-0000-4000-8000-000000000001
  use_vagrant
  mkdir -p $machine
  printf %s $id >$machine/id
  echo '{"name": "debian/bookworm64", "version": "12.20250126.1", "provider": "libvirt"}' >$machine/box_meta
  # The domain is shut off, because Vagrant would wait for the address of a running one.
  cat >node.xml <<END
<node><domain type="test" xmlns:test="http://libvirt.org/schemas/domain/test/1.0">
  <name>etcd1</name><uuid>$id</uuid><memory>1024</memory><os><type>hvm</type></os><test:runstate>5</test:runstate>
</domain></node>
END
  LIBVIRT_DEFAULT_URI=test://$PWD/node.xml

  ends 0 vagrant status --machine-readable
  says etcd1,state,shutoff agent,state,not_created
  ends 1 vagrant ssh etcd1
  says 'VM must be running'
  ends 0 vagrant halt

  # The domain cannot boot, so this ends `up` just after the check of the box.
  echo 'Vagrant.configure("2") { |config| config.trigger.before :up, abort: 7 }' >>Vagrantfile
  ends 7 vagrant up etcd1
  says 'check the box'

  ends 0 vagrant destroy --force
  says 'etcd1: Removing domain'
}
