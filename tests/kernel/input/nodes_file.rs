//! Files of nodes that nobody names: `playdead.toml`, and `$PLAYDEAD_NODES`.

use std::path::PathBuf;
use std::process::Output;

use testkit::cli::{playdead, stdout_of, words};
use testkit::net;
use testkit::net::{At, Segment, targets};

/// A directory below one with a `playdead.toml` about the client and the peer.
struct Project<'a> {
    segment: &'a Segment,
    top: PathBuf,
}

impl<'a> Project<'a> {
    fn new(segment: &'a Segment) -> Self {
        let top = std::env::temp_dir().join(segment.name(At::Client));
        std::fs::create_dir_all(top.join("below")).unwrap();
        let node = |name: &str, at, address| {
            format!("[nodes.{name}]\nnetns = \"{}\"\naddresses = [\"10.99.0.{address}\"]\n", segment.name(at))
        };
        let text = node("near", At::Client, 1) + &node("far", At::Peer, 2);
        std::fs::write(top.join("playdead.toml"), text).unwrap();
        Self { segment, top }
    }

    /// Runs playdead in the client's namespace, below the file.
    fn run(&self, line: &str) -> Output {
        let mut command = playdead();
        command.args(words(line)).current_dir(self.top.join("below"));
        self.segment.netns(At::Client).run(|| command.output()).unwrap().unwrap()
    }

    fn said(&self, line: &str) -> String {
        let output = self.run(line);
        assert!(output.status.success(), "{line}: {output:?}");
        stdout_of(&output) + &String::from_utf8_lossy(&output.stderr)
    }
}

impl Drop for Project<'_> {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.top);
    }
}

#[test]
fn a_file_that_is_found_names_nodes_and_not_where_to_act() {
    let segment = Segment::new();
    let (_server, project) = (segment.serve(), Project::new(&segment));
    // The name is that of a node, and the fault is made here and healed here.
    project.said("dead-host far --name x");
    segment.assert_connect_is_silent(At::Client, targets()[0]);
    assert_eq!(segment.listed(At::Peer), "");
    assert!(project.said("status").contains("far"));
    project.said("heal --no-require-hits");
    segment.connect(targets()[0]);
    assert_eq!(segment.listed(At::Client), "");
    // A place that is named is found by it.
    project.said("dead-host near --node far --name x");
    segment.assert_connect_is_silent(At::Peer, targets()[0]);
    assert_eq!(segment.listed(At::Client), "");
    project.said("heal --no-require-hits --node far");
    // A partition is between its nodes; `heal` acts here, and names the rest.
    project.said("partition near far --name split");
    segment.assert_connect_is_silent(At::Peer, targets()[0]);
    let healed = project.said("heal --no-require-hits");
    assert!(healed.contains(&segment.name(At::Peer)) && !segment.listed(At::Peer).is_empty(), "{healed}");
    project.said("heal --no-require-hits --node far");
    segment.connect(targets()[0]);
}

#[test]
fn a_file_is_found_by_the_environment_and_one_of_somebody_else_is_ignored() {
    let segment = Segment::new();
    let project = Project::new(&segment);
    let file = project.top.join("playdead.toml");
    let elsewhere = || {
        let mut command = playdead();
        command.args(["partition", "near", "far", "--for", "60s"]).env("PLAYDEAD_NODES", &file).current_dir("/");
        command.output().unwrap()
    };
    let output = elsewhere();
    assert!(output.status.success(), "{output:?}");
    std::os::unix::fs::chown(&file, Some(65534), None).unwrap();
    for output in [elsewhere(), project.run("partition near far")] {
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && said.contains("other users can write"), "{said}");
    }
    // Who names it trusts it.
    let output = project.run("partition near far --for 60s --nodes ../playdead.toml");
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn unknown_peer_lists_the_nodes() {
    let segment = Segment::new();
    let project = Project::new(&segment);
    for line in ["dead-host typo", "probe typo:80", "probe typo:80 -- true"] {
        let output = project.run(line);
        assert_eq!(output.status.code(), Some(1), "{line}: {output:?}");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(stderr, "playdead: unknown node or host \"typo\"; nodes: far, near\n", "{line}");
    }
}

#[test]
fn commands_of_a_scenario_know_the_names_of_its_nodes() {
    let segment = Segment::new();
    let project = Project::new(&segment);
    let name = segment.name(At::Client);
    let text = format!(
        "[[steps]]\nrun = {{ command = \"getent ahostsv4 far\", output = \"10.99.0.2\" }}\n\
         [[steps]]\nrun = {{ command = \"getent ahostsv4 far localhost\", node = \"near\", output = \"10.99.0.2\" }}\n\
         [[steps]]\nrun = {{ command = \"ip netns add {name}-more\" }}\n\
         [[steps]]\nrun = {{ command = \"ip netns exec {name}-more true\", node = \"near\" }}\n"
    );
    std::fs::write(project.top.join("names.toml"), text).unwrap();
    project.said("run ../names.toml --privileged");
    // What a step has mounted is there for others.
    let made =
        std::process::Command::new("ip").args(["netns", "exec", &format!("{name}-more"), "true"]).output().unwrap();
    net::ip(&["netns", "del", &format!("{name}-more")]);
    assert!(made.status.success(), "{made:?}");
}
