//! The Go client: its format, its tests, and the example in its README.md as a module that uses it.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use crate::rig::clients::{docker_with_cluster_and_pod, path_with_playdead, run_tests};

testkit::shell_tests!();

/// A home directory for Go, which writes its cache there.
struct Home(PathBuf);

impl Drop for Home {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0).unwrap();
    }
}

impl Home {
    /// Runs a command without network, with the playdead under test in its PATH, and returns what it prints.
    #[track_caller]
    fn run(&self, directory: &Path, command: &str) -> String {
        let path = path_with_playdead();
        let variables = [("PATH", path.as_str()), ("GOFLAGS", "-mod=mod"), ("GOPROXY", "off"), ("GOWORK", "off")];
        let mut words = command.split(' ');
        let mut command = Command::new(words.next().unwrap());
        command.args(words).current_dir(directory).env("HOME", &self.0).envs(variables);
        for variable in ["GOCACHE", "GOPATH", "GOMODCACHE"] {
            command.env_remove(variable);
        }
        let output = command.output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
        text
    }
}

#[test]
fn the_client_and_the_example_of_its_readme_pass_their_tests() {
    let client = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/go");
    let home = Home(env::temp_dir().join(format!("playdead-go-{}", std::process::id())));
    let example = home.0.join("failover");
    fs::create_dir_all(&example).unwrap();
    assert_eq!(home.run(&client, "gofmt -l ."), "");
    home.run(&client, "go vet -tags containers ./...");
    home.run(&client, "go test ./...");

    let readme = fs::read_to_string(client.join("README.md")).unwrap();
    let mut blocks = readme.split("```").skip(1).step_by(2);
    let (test, module) = (blocks.next().unwrap(), blocks.next().unwrap());
    let module = module.replace("../playdead/clients/go", client.to_str().unwrap());
    fs::write(example.join("failover_test.go"), test.trim_start_matches("go\n")).unwrap();
    fs::write(example.join("go.mod"), format!("module failover\n{module}")).unwrap();
    assert!(home.run(&example, "go test -v").contains("--- PASS: TestFailover"));
}

#[test]
fn the_client_targets_containers_and_pods() {
    let machine = docker_with_cluster_and_pod();
    let home = Home(machine.directory().join("go"));
    fs::create_dir(&home.0).unwrap();
    let tests = home.0.join("tests").display().to_string();
    let client = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/go");
    home.run(&client, &format!("go test -c -tags containers -o {tests}"));
    let output = run_tests(machine.command(&tests).args(["-test.v", "-test.run", "^TestContainer"]));
    assert!(output.contains("--- PASS: TestContainer"), "{output}");
}
