//! Parses `docker run` and `podman run` far enough to refuse the options that cannot work in a drill.
//!
//! The options end at the image, so the parser must know which of them take a value. An unknown one is assumed to.

use super::{EngineName, Placement, SHARED_VARIABLE};
use crate::cleanup::work::WorkDirectory;
use crate::error::Usage;

const LONG_SWITCHES: &str = "detach disable-content-trust env-host help http-proxy init interactive no-healthcheck \
    no-hostname no-hosts oom-kill-disable passwd privileged publish-all quiet read-only read-only-tmpfs replace rm rmi \
    rootfs sig-proxy tls-verify tty unsetenv-all use-api-socket";
/// The options before the subcommand that take no value.
const GLOBAL_SWITCHES: &str = "-D --debug --noout -r --remote --syslog --tls --tlsverify --transient-store";
const SHORT_SWITCHES: &str = "diPqt";
/// A usual command line for a server has these. drill names, reaches, restarts and removes that container itself.
const SET_FOR_SERVER: &str =
    "-d --detach -i --interactive -t --tty --rm --name --restart -p --publish -P --publish-all --expose";
/// They use containers whose network and cgroup are already decided.
const OTHER_SUBCOMMANDS: [&str; 4] = ["compose", "start", "exec", "attach"];
const READ_ONLY: [&str; 6] = ["ro", "ro=true", "ro=1", "readonly", "readonly=true", "readonly=1"];
const USE_RUNNING_CONTAINER: &str =
    "or start the container yourself, and test it on your own cluster with --container NAME";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RunCommand {
    pub(super) engine: EngineName,
    /// The program and its global options.
    pub(super) engine_words: Vec<String>,
    /// What follows `run`, without the options that drill sets.
    arguments: Vec<String>,
    pub(super) is_server: bool,
    /// The first option whose name or files the containers of several jobs would share.
    pub(super) shared_option: Option<String>,
}

struct RunOption {
    /// With its dashes.
    name: String,
    value: String,
}

impl RunCommand {
    /// `None` for any other command.
    pub(super) fn parse(command: &[String], placement: Placement) -> Result<Option<Self>, Usage> {
        let Some((program, engine)) = find_engine(command)? else { return Ok(None) };
        let Some(offset) = find_subcommand(&command[program + 1..]) else { return Ok(None) };
        let position = program + 1 + offset;
        match command[position].as_str() {
            "run" => Self::read(engine, &command[..position], &command[position + 1..], placement).map(Some),
            // Rootless Podman can keep such a container in the service's namespace and cgroup.
            other if engine == EngineName::Docker && OTHER_SUBCOMMANDS.contains(&other) => {
                Err(refuse_subcommand(other))
            }
            _ => Ok(None),
        }
    }

    /// `arguments` follow the program, and have `run` at `position`. Leaves out the options that drill has `supplied`
    /// to the script.
    pub(super) fn of_script(
        engine: EngineName,
        arguments: &[String],
        position: usize,
        supplied: &str,
        placement: Placement,
    ) -> Result<Self, Usage> {
        let before = [&[engine.program().into()], &arguments[..position]].concat();
        let mut after = arguments[position + 1..].to_vec();
        let supplied: Vec<_> = supplied.split(' ').collect();
        if let Some(start) = after.windows(supplied.len()).position(|words| words == supplied) {
            after.drain(start..start + supplied.len());
        }
        Self::read(engine, &before, &after, placement)
    }

    /// The words are those `before` and `after` the subcommand.
    fn read(engine: EngineName, before: &[String], after: &[String], placement: Placement) -> Result<Self, Usage> {
        let mut engine_words = before.to_vec();
        engine_words.pop_if(|word| word == "container");

        let mut options = Vec::new();
        let mut arguments = Vec::new();
        let mut rest = after;
        while rest.first().is_some_and(|word| word.starts_with('-') && word != "--") {
            let earlier = options.len();
            let (words, later) = rest.split_at(read_option(rest, &mut options).min(rest.len()));
            if placement.is_server && options[earlier..].iter().all(RunOption::is_set_for_server) {
                options.truncate(earlier);
            } else if !options.last().is_some_and(RunOption::is_set_by_drill) {
                arguments.extend_from_slice(words);
            }
            rest = later;
        }
        arguments.extend_from_slice(rest);

        check_options(&options, engine, placement)?;
        let shared_option = options.iter().find(|option| option.is_shared()).map(|option| option.name.clone());
        Ok(Self { engine, engine_words, arguments, is_server: placement.is_server, shared_option })
    }

    /// The user's options come last, so that their variables win.
    pub(super) fn with_options(&self, options: &[String]) -> Vec<String> {
        [&self.engine_words[..], &["run".into()], options, &self.arguments].concat()
    }
}

/// Also returns the position of its program.
fn find_engine(command: &[String]) -> Result<Option<(usize, EngineName)>, Usage> {
    let is_prefix = |word: &String| word == "env" || word == "sudo" || word.starts_with('-') || word.contains('=');
    let Some(position) = command.iter().position(|word| !is_prefix(word)) else { return Ok(None) };
    let program = &command[position];
    if program == "docker-compose" {
        return Err(refuse_subcommand("compose"));
    }
    let Some(engine) = EngineName::of_program(program) else { return Ok(None) };
    if command[0] == "sudo" {
        return Err(Usage(format!("remove sudo from COMMAND; to run {program} as root, give drill --privileged")));
    }
    Ok(Some((position, engine)))
}

/// Its position among the `arguments` that follow the engine's program.
pub(super) fn find_subcommand(arguments: &[String]) -> Option<usize> {
    let mut position = 0;
    loop {
        let word = arguments.get(position)?;
        if !word.starts_with('-') && word != "container" {
            return Some(position);
        }
        let is_option_name = (word.starts_with("--") && !word.contains('=')) || word.len() == "-H".len();
        let takes_value = is_option_name && !GLOBAL_SWITCHES.split(' ').any(|switch| switch == word);
        position += if takes_value { 2 } else { 1 };
    }
}

fn refuse_subcommand(name: &str) -> Usage {
    Usage(format!("`docker {name}` would run outside the drill; use `docker run`, {USE_RUNNING_CONTAINER}"))
}

/// Adds the options in the first word, such as the three of `-itp 80:80`. Returns the number of words that they take.
fn read_option(words: &[String], options: &mut Vec<RunOption>) -> usize {
    let word = &words[0];
    let next = words.get(1).cloned().unwrap_or_default();
    if let Some(long) = word.strip_prefix("--") {
        if let Some((name, value)) = word.split_once('=') {
            options.push(RunOption { name: name.into(), value: value.into() });
            return 1;
        }
        if LONG_SWITCHES.split(' ').any(|switch| switch == long) {
            options.push(RunOption { name: word.clone(), value: String::new() });
            return 1;
        }
        options.push(RunOption { name: word.clone(), value: next });
        return 2;
    }

    let mut letters = word[1..].chars();
    while let Some(letter) = letters.next() {
        let name = format!("-{letter}");
        let attached = letters.as_str();
        if SHORT_SWITCHES.contains(letter) && !attached.starts_with('=') {
            options.push(RunOption { name, value: String::new() });
        } else if attached.is_empty() {
            options.push(RunOption { name, value: next });
            return 2;
        } else {
            options.push(RunOption { name, value: attached.trim_start_matches('=').into() });
            break;
        }
    }
    1
}

fn check_options(options: &[RunOption], engine: EngineName, placement: Placement) -> Result<(), Usage> {
    let active: Vec<_> = options.iter().filter(|option| option.value != "false").collect();
    let has_terminal = active.iter().any(|option| option.name == "-t" || option.name == "--tty");
    let has_host_network = active.iter().any(|option| option.is_network() && option.value == "host");
    let is_docker = engine == EngineName::Docker;
    let has_anchor = is_docker && placement.has_private_lab;
    // Beside an explicit `--network host`, the user already expects the engine to ignore published ports.
    let refuses_ports = has_anchor || !has_host_network;

    for option @ RunOption { name, value } in active {
        let advice = match name.as_str() {
            "-d" | "--detach" => "remove it, because the service must stay in the foreground",
            "-i" | "--interactive" if is_docker && has_terminal => "remove it, because the service gets no input",
            "-t" | "--tty" if placement.is_judged_by_stream => {
                "remove it, because a terminal merges stderr into stdout and errors would count as successes; or give \
                 drill --request, --ok or --judge exit-code"
            }
            "-p" | "--publish" | "-P" | "--publish-all" | "--expose" if refuses_ports => {
                "remove it, and send the request to the container's own port on 127.0.0.1"
            }
            "--restart" if value != "no" => "remove it, and give drill --allow-restart",
            "--pull" if value != "never" && value != "missing" => "remove it, and pull the image before the drill",
            "--name" if placement.copies > 1 => "remove it, because --leads runs two containers",
            "--name" if placement.jobs > Some(1) => "remove either it or --jobs, which runs several containers",
            "--cidfile" | "--rmi" => "remove it, because drill starts the container several times",
            "--cgroup-parent" => "remove it, because drill identifies the service by its own cgroup",
            "-h" | "--hostname" if placement.has_private_lab => {
                "remove it, because drill sets the container's host name"
            }
            "--add-host" | "--dns" | "--dns-search" | "--dns-option" if has_anchor => network_advice(placement),
            "--link" | "--pod" | "--ip" | "--ip6" | "--mac-address" | "--network-alias" => network_advice(placement),
            _ if name.starts_with("--health-") => "remove it, because the check's traffic would count as the service's",
            _ if option.is_network() && value != "host" => network_advice(placement),
            _ => continue,
        };
        return Err(Usage(format!("`{} run {name}` cannot work in a drill; {advice}", engine.program())));
    }
    Ok(())
}

fn network_advice(placement: Placement) -> &'static str {
    if placement.is_server {
        "remove it, because drill gives the server its network"
    } else if placement.has_private_lab {
        "remove it, and reach other servers on 127.0.0.1 with drill's --forward PORT"
    } else {
        "remove it to use this host's network, or start the container yourself and give drill --container NAME"
    }
}

impl RunOption {
    fn is_set_by_drill(&self) -> bool {
        self.is_network() || self.name == "--pull"
    }

    fn is_set_for_server(&self) -> bool {
        SET_FOR_SERVER.split(' ').any(|name| name == self.name)
    }

    /// Whether it names the container, or lets it write to files of the host that are not drill's.
    fn is_shared(&self) -> bool {
        let value = self.value.replace(['"', '\''], "");
        let parts: Vec<_> = value.split([':', ',']).collect();
        let is_read_only = parts.iter().any(|part| READ_ONLY.contains(part));
        let is_of_drill = [WorkDirectory::VARIABLE, SHARED_VARIABLE].iter().any(|variable| value.contains(variable));
        let has_source = match self.name.as_str() {
            "--name" => return true,
            "-v" | "--volume" => value.contains(':'),
            "--mount" => parts.iter().any(|part| part.starts_with("src=") || part.starts_with("source=")),
            "--volumes-from" => true,
            _ => false,
        };
        has_source && !is_read_only && !is_of_drill
    }

    fn is_network(&self) -> bool {
        self.name == "--network" || self.name == "--net"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLACEMENT: Placement = Placement {
        has_private_lab: true,
        has_target: false,
        jobs: Some(2),
        copies: 1,
        is_judged_by_stream: false,
        is_server: false,
    };

    fn parse(line: &str) -> Result<Option<RunCommand>, Usage> {
        RunCommand::parse(&shlex::split(line).unwrap(), PLACEMENT)
    }

    #[test]
    fn drills_options_follow_run_and_replace_the_host_network() {
        for (line, expected) in [
            ("docker run --rm -e A app -d -p 1 --net x", "docker run OURS --rm -e A app -d -p 1 --net x"),
            ("/bin/docker -c ci container run -tePATH=d app", "/bin/docker -c ci run OURS -tePATH=d app"),
            ("env A=1 podman run --network host -itp 1:1 app", "env A=1 podman run OURS -itp 1:1 app"),
            ("docker run --net=host --init app -d", "docker run OURS --init app -d"),
            ("docker run -d=false --restart no --pull missing a", "docker run OURS -d=false --restart no a"),
            ("docker run --label -d -e", "docker run OURS --label -d -e"),
        ] {
            assert_eq!(parse(line).unwrap().unwrap().with_options(&["OURS".into()]).join(" "), expected);
        }
        for line in ["./service docker run", "cargo run", "env", "sudo ./service", "podman start -a app"] {
            assert_eq!(parse(line).unwrap(), None, "{line}");
        }
    }

    #[test]
    fn only_the_word_after_the_global_options_is_the_subcommand() {
        for (line, subcommand) in [
            ("-D --context run -Hunix://x --config=run build -t run .", "build"),
            ("logs run", "logs"),
            ("--tls container run app", "run"),
            ("compose run app", "compose"),
        ] {
            let words = shlex::split(line).unwrap();
            assert_eq!(words[find_subcommand(&words).unwrap()], subcommand, "{line}");
        }
    }

    #[test]
    fn a_script_may_pass_drills_options_itself() {
        for line in ["run -e A app --rm", "run -e A --rm --cgroup-parent=p app --rm"] {
            let words = shlex::split(line).unwrap();
            let run = RunCommand::of_script(EngineName::Podman, &words, 0, "--rm --cgroup-parent=p", PLACEMENT);
            assert_eq!(run.unwrap().with_options(&["OURS".into()]).join(" "), "podman run OURS -e A app --rm");
        }
    }

    #[test]
    fn only_a_name_or_a_writable_volume_of_the_host_is_shared() {
        for (options, is_shared) in [
            ("--name app", true),
            ("-v /srv:/srv", true),
            ("--volume=data:/data:z", true),
            ("--mount type=bind,src=/srv,dst=/srv", true),
            ("--volumes-from db", true),
            ("-v /srv:/srv:ro,z -v /anonymous", false),
            ("--mount type=bind,source=/srv,dst=/srv,readonly --mount type=tmpfs,dst=/run", false),
            ("-v $PLAYDEAD_WORK:/data", false),
        ] {
            let words = shlex::split(&format!("docker run {options} app")).unwrap();
            let run = RunCommand::parse(&words, Placement { jobs: None, ..PLACEMENT }).unwrap().unwrap();
            assert_eq!(run.shared_option.is_some(), is_shared, "{options}");
        }
    }

    #[test]
    fn a_refusal_says_what_to_write_instead() {
        for (line, advice) in [
            ("docker run -td app", "foreground"),
            ("podman run --rm --detach=true app", "foreground"),
            ("docker run -it app", "no input"),
            ("docker run -e A -p8000:80 app", "127.0.0.1"),
            ("podman run --publish 8000:80 app", "127.0.0.1"),
            ("docker run --network backend app", "--forward"),
            ("docker run --add-host=db:host-gateway app", "--forward"),
            ("docker run --restart=always app", "--allow-restart"),
            ("docker run --pull always app", "before the drill"),
            ("podman run --name app app", "--jobs"),
            ("podman run --hostname app1 app", "sets the container's host name"),
            ("docker run --health-cmd true app", "count as the service"),
            ("sudo -E docker run app", "--privileged"),
            ("docker compose run app", "--container"),
            ("docker-compose up", "--container"),
        ] {
            assert!(parse(line).unwrap_err().0.contains(advice), "{line}");
        }
    }
}
