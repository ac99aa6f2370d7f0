# An etcd cluster (etcd1 ... etcdN) and an agent on a private network, all with playdead installed. Provisioning the
# agent tests every fault kind against the members. See docs/setup.md#vagrant.
#
# Run scripts/package or cargo build --release first, unless the box has a Rust toolchain. Then choose a box:
#   libvirt     Run scripts/vagrant-box, and then vagrant up --provider libvirt.
#   VirtualBox  Set PLAYDEAD_BOX and PLAYDEAD_BOX_URL to a Debian 12 box of your own, and pass --provider virtualbox.
# Tested with Vagrant 2.3 and libvirt's qemu driver. KVM and VirtualBox are untested.
#
#   PLAYDEAD_BOX      Name of the box (default: the box that scripts/vagrant-box builds, for libvirt only)
#   PLAYDEAD_BOX_URL  URL or path from which Vagrant adds the box
#   PLAYDEAD_ETCD     Number of etcd members (default: 3)
#   PLAYDEAD_MEMORY   Memory of each VM, in MB (default: 512)
#   PLAYDEAD_CPUS     CPUs of each VM (default: 1)
#
# Vagrant and libvirt both cache a box. After rebuilding it, run `vagrant box remove playdead-bookworm64` and delete the
# box's volume from libvirt's storage pool.
#
# scripts/vagrant-test starts the VMs, runs the tests and destroys the VMs.
box = ENV.fetch("PLAYDEAD_BOX", "")
box_url = ENV.fetch("PLAYDEAD_BOX_URL", "")
members = Integer(ENV.fetch("PLAYDEAD_ETCD", "3"))
memory = Integer(ENV.fetch("PLAYDEAD_MEMORY", "512"))
cpus = Integer(ENV.fetch("PLAYDEAD_CPUS", "1"))

# VirtualBox on Linux refuses host-only addresses outside 192.168.56.0/21, unless /etc/vbox/networks.conf has them.
etcds = (1..members).map { |i| ["etcd#{i}", "192.168.61.#{10 + i}"] }
agent = ["agent", "192.168.61.10"]
cluster = etcds.map { |name, address| "#{name}=#{address}" }

own_box = "playdead-bookworm64"
own_box_file = File.expand_path("target/vagrant/#{own_box}.box", __dir__)
# Vagrant's registry has closed, but Vagrant may still have this box in its cache.
registry_box = "debian/bookworm64"
exit_lock = Mutex.new

require_box = lambda do |env, machine|
  provider = machine.provider_name
  return if machine.id || machine.box
  return if provider == :libvirt && File.file?(own_box_file)

  message = <<~TEXT
    There is no box for the provider #{provider}. To get one (see docs/setup.md#vagrant):
      - Run scripts/vagrant-box, and then vagrant up --provider libvirt.
      - Or set PLAYDEAD_BOX and PLAYDEAD_BOX_URL to a Debian 12 box of your own.
  TEXT
  if env.boxes.find(registry_box, provider, ">= 0")
    message += "  - Or keep using the box that Vagrant has cached: export PLAYDEAD_BOX=#{registry_box}\n"
  end

  # libvirt starts the machines in parallel, and Vagrant would print an exception once for each.
  exit_lock.synchronize do
    env.ui.error(message.chomp)
    exit!(1)
  end
end

Vagrant.configure("2") do |config|
  if box.empty? && box_url.empty?
    config.vm.box = own_box
    config.vm.box_url = own_box_file
    # A machine that was created from the registry's box would look for updates there.
    config.vm.box_check_update = false
    # Only creating a machine needs a box, so the other commands must work without one.
    config.trigger.before :up do |trigger|
      trigger.name = "check the box"
      trigger.ruby(&require_box)
    end
  else
    config.vm.box = box.empty? ? registry_box : box
    config.vm.box_url = box_url unless box_url.empty?
  end

  # From target/, copy only the package and the release binary.
  config.vm.synced_folder ".", "/vagrant", type: "rsync",
    rsync__args: ["-a", "--delete", "--prune-empty-dirs", "--include=/target/", "--include=/target/debian/",
                  "--include=/target/debian/*.deb", "--include=/target/release/", "--include=/target/release/playdead",
                  "--exclude=/target/**", "--exclude=/.git/", "--exclude=/.vagrant/"]

  %w[virtualbox libvirt].each do |provider|
    config.vm.provider provider do |machine|
      machine.memory = memory
      machine.cpus = cpus
    end
  end

  # Provision the agent last, because its test needs the members.
  (etcds + [agent]).each do |name, address|
    config.vm.define name do |node|
      node.vm.hostname = name
      node.vm.network "private_network", ip: address
      node.vm.provision "shell", path: "scripts/vagrant-provision", args: [name, address, *cluster]
    end
  end
end
