//! How long `drill --etcd` takes for the example agent as an image and as a process. Both drills must pass every round.
//!
//! This part needs a running Docker. The image has only the agent, and mounts this host's Python.

use anyhow::Result;

use crate::Extent;
use crate::contest::{Contest, Turn};
use crate::jobs::FEW_ROUNDS;
use crate::process::{self, playdead};
use crate::report::Row;

const IMAGE: &str = "playdead-bench-agent";
const DRILL: &str = "drill --etcd --etcd-tls --privileged --jobs 4 --every 500ms --request examples/agent/works.sh";
const AGENT: &str = "/usr/bin/python3 examples/agent/agent.py";

pub(crate) fn rows(extent: Extent) -> Result<Vec<Row>> {
    // /lib and /lib64 are links into /usr.
    let import = format!("tar -c examples/agent/agent.py /lib /lib64 | docker import - {IMAGE}");
    process::output("sh", &["-c".into(), import])?;

    let options = if extent == Extent::Quick { FEW_ROUNDS } else { "" };
    let services = [format!("docker run --volume /usr:/usr:ro {IMAGE} {AGENT}"), AGENT.into()];
    let mut turns = services.map(|service| -> Turn {
        let words = process::words(&format!("{DRILL} {options} -- {service}"));
        Box::new(move || Ok(vec![process::output(playdead(), &words)?.1 / 1e3]))
    });
    let contest = Contest::without_warm_up(1, &mut turns);

    process::line("docker", &format!("rmi {IMAGE}"))?;
    Ok(vec![Row::of(&contest?, "drill --etcd of an image", 0, 0, ("process", 1)).unit("s").goal(1.2)])
}
