//! clients/ansible on real hosts: each is a network namespace with an sshd. Ansible runs in the controller's.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use playdead::linux::netns::NetNs;
use testkit::cli::program;
use testkit::eventually;

use crate::rig::hosts::{Hosts, stderr_of};

const THREE: [&str; 3] = ["a", "b", "c"];
const CLIENT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/clients/ansible");
const INJECT_TASK: &str = "TASK [Inject the fault at the start time]";
const MODULE: &str = "-i inventory.ini -M ../playdead/clients/ansible/library --become -m playdead";

fn readme() -> String {
    fs::read_to_string(format!("{CLIENT}/README.md")).unwrap()
}

/// The command of the readme that begins with this word.
fn command_of_readme(program: &str) -> String {
    let readme = readme();
    let command = readme.lines().find_map(|line| line.strip_prefix(&format!("    {program} ")));
    format!("{program} {}", command.unwrap())
}

/// That of the playbook, with time for a busy machine.
fn partition() -> String {
    command_of_readme("ansible-playbook").replace("lease=30s", "lease=45s lead=40")
}

/// Runs a command in a directory that has the inventory of the readme and nothing else. Its hosts are a, b and c. Gives the exit
/// code, and what is printed.
fn run(hosts: &Hosts, command: &str) -> (i32, String) {
    let readme = readme();
    let inventory = readme.split("```ini\n").nth(1).unwrap().split("```").next().unwrap();
    hosts.write("empty/inventory.ini", &inventory.replace("10.0.0.", "10.97.0."));
    let line = command.replace("../playdead/clients/ansible", CLIENT);
    let mut command = Command::new("ip");
    command.args(["netns", "exec", &hosts.ns("x"), "sh", "-c", &line]).current_dir(hosts.path("empty"));
    command.env("ANSIBLE_SSH_COMMON_ARGS", format!("-F {}", hosts.path("config"))).env("HOME", hosts.path("home"));
    // Fewer connections, which take most of the time.
    command.env("ANSIBLE_PIPELINING", "true");
    let output = command.env("LC_ALL", "C.UTF-8").output().unwrap();
    (output.status.code().unwrap(), String::from_utf8_lossy(&output.stdout).into_owned() + &stderr_of(&output))
}

/// In the output of `status`, only the names of faults and warnings are not indented.
fn count_faults(status: &str) -> usize {
    status.lines().filter(|line| line.starts_with(char::is_alphanumeric)).count()
}

#[test]
fn the_playbook_cuts_three_hosts_at_one_instant_and_the_lease_heals() {
    let hosts = Hosts::up();
    let listening = hosts.listen(&THREE);
    let connect = || TcpStream::connect(listening[1].local_addr().unwrap()).unwrap();
    let mut client = NetNs::named(&hosts.ns("a")).unwrap().run(connect).unwrap();
    let mut server = listening[1].accept().unwrap().0;
    server.set_read_timeout(Some(Duration::from_secs(1))).unwrap();

    let (code, said) = run(&hosts, &partition());
    assert!(code == 0 && said.contains("active from") && said.contains("for 45s"), "{said}");
    assert!(said.contains(INJECT_TASK), "{said}");
    client.write_all(b"lost").unwrap();
    assert_eq!(server.read(&mut [0; 4]).map_err(|error| error.kind()), Err(ErrorKind::WouldBlock));
    for (from, to) in [("a", "b"), ("b", "a"), ("a", "c"), ("c", "a")] {
        assert!(hosts.is_cut(from, to), "{from} {to}");
    }
    for (from, to) in [("b", "c"), ("c", "b"), ("x", "a"), ("x", "b")] {
        assert!(hosts.connects(from, to).is_ok(), "{from} {to}");
    }
    let status = hosts.done("x", &format!("status --nodes {}", hosts.nodes("")));
    assert!(status.contains("  kind    partition\n") && count_faults(&status) == 1, "{status}");
    eventually("the lease has ended", || hosts.connects("a", "b").is_ok() && hosts.connects("c", "a").is_ok());
}

#[testkit::extra_test]
fn if_one_host_refuses_or_fails_nothing_is_left_on_the_others() {
    let hosts = Hosts::up();
    let at_c = format!("--netns {}", hosts.ns("c"));
    hosts.done("x", &format!("dead-host {at_c} 10.97.0.9 --name partition"));
    let (code, said) = run(&hosts, &partition());
    assert!(code != 0 && said.contains("a different fault named partition"), "{said}");
    assert!(!said.contains(INJECT_TASK), "{said}");
    assert_eq!(["a", "b"].map(|host| hosts.listed(host)), ["", ""]);

    hosts.heal(&["c"]);
    let playdead = program();
    hosts.pretend(
        "c",
        &format!("case \"$*\" in *--dry-run | *status* | --version) exec {playdead} \"$@\" ;; esac\nexit 1\n"),
    );
    let (code, said) = run(&hosts, &partition());
    assert!(code != 0 && said.contains("the partition was healed on the others"), "{said}");
    assert_eq!(THREE.map(|host| hosts.listed(host)), ["", "", ""], "{said}");
}

#[testkit::extra_test]
fn a_host_below_the_minimum_version_is_refused() {
    let hosts = Hosts::up();
    hosts.pretend("a", "echo playdead 0.7.99\n");
    let (code, said) = run(&hosts, &format!("ansible etcd1 {MODULE} -a state=healed"));
    assert!(code != 0 && said.contains("playdead 0.7.99 is too old for this Ansible module"), "{said}");
}

#[testkit::extra_test]
fn a_task_says_what_it_changes_and_changes_nothing_in_check_mode() {
    let hosts = Hosts::up();
    let _listening = hosts.listen(&THREE);
    let make = format!("ansible etcd1 {MODULE} -a 'kind=dead-host peers=10.97.0.2,10.97.0.3 for=5m'");
    let heal = command_of_readme("ansible");
    let expect = |command: &str, changed: bool, dead: bool| {
        let (code, said) = run(&hosts, command);
        assert!(code == 0 && said.contains(&format!("\"changed\": {changed}")), "{command}: {said}");
        assert!(
            ["b", "c"].iter().all(|to| if dead { hosts.is_cut("a", to) } else { hosts.connects("a", to).is_ok() }),
            "{command}: {said}"
        );
        said
    };
    let said = expect(&format!("{make} --check --diff"), true, false);
    assert!(said.contains("+table "), "{said}");
    expect(&make, true, true);
    expect(&make, false, true);
    expect(&heal, true, false);

    let (code, said) = run(&hosts, &format!("ansible etcd1 {MODULE} -a 'kind=dead-process peers=10.97.0.2'"));
    assert!(code != 0 && said.contains("\"rc\": 2") && said.contains("needs a port, e.g. 10.97.0.2:PORT"), "{said}");
    let (code, said) = run(&hosts, "ansible-doc -M ../playdead/clients/ansible/library playdead");
    assert!(code == 0 && said.contains("a power failure of etcd1") && !said.contains("WARNING"), "{said}");
}

#[test]
fn empty_or_ignored_options_never_widen_a_fault_or_a_heal() {
    let hosts = Hosts::up();
    let playbook = r#"
- hosts: etcd1
  become: true
  gather_facts: false
  tasks:
    - playdead: { kind: lossy, percent: 0.5, peers: "10.97.0.7, 10.97.0.8", name: loss }
    - playdead: { kind: dead-host, peers: "0.0.0.0/0:53", except: [10.97.0.2, "10.97.0.3:53"] }
      check_mode: true
      register: result
      failed_when: result.fault.except | map(attribute='peer') | list != ['10.97.0.2', '10.97.0.3:53']
    - playdead: { kind: dead-process, peers: "mongodb://app:s3cret,x@10.97.0.9,10.97.0.10/db", proto: TCP, name: db }
    - playdead: "{{ item.args }}"
      register: result
      failed_when: item.error not in result.msg | default('')
      loop:
        - { args: { kind: dead-host, peers: 10.97.0.2, with: [] }, error: with is empty }
        - { args: { kind: dead-host, peers: 10.97.0.2, with: [""] }, error: with is empty }
        - { args: { kind: dead-host, peers: 10.97.0.2, for: "" }, error: for is empty }
        - { args: { kind: dead-host, peers: 10.97.0.2, for: 30 }, error: unit is missing }
        - { args: { kind: slow, peers: 10.97.0.2, for: 1m }, error: cannot outlive this module }
        - { args: { state: healed, peers: [] }, error: peers is empty }
        - { args: { state: healed, direction: to }, error: cannot select faults by direction }
    - playdead: { kind: dead-host, peers: 10.97.0.11, name: host }
    - playdead: { state: healed, kind: hush, name: host, proto: tcp, require_hits: false }
    - playdead: { state: healed, kind: lossy, require_hits: false }
"#;
    hosts.write("empty/playbook.yml", playbook);
    let command = "ansible-playbook -vvv -i inventory.ini -M ../playdead/clients/ansible/library playbook.yml";
    let (code, output) = run(&hosts, command);
    assert!(code == 0 && output.contains("proto has no effect") && !output.contains("s3cret"), "{output}");
    let status = hosts.done("x", &format!("status --netns {}", hosts.ns("a")));
    assert!(status.contains("10.97.0.9:27017, 10.97.0.10:27017") && count_faults(&status) == 1, "{status}");
}

#[test]
fn a_heal_fails_unless_the_fault_was_tested() {
    let hosts = Hosts::up();
    hosts.write("empty/playbook.yml", include_str!("ansible_strict.yml"));
    let command = "ansible-playbook -i inventory.ini -M ../playdead/clients/ansible/library playbook.yml";
    let (code, output) = run(&hosts, command);
    assert_eq!(code, 0, "{output}");
    assert_eq!(hosts.listed("a"), "");
}
