//! How long the drill of a PEER takes with five jobs and with one.

use std::io;
use std::net::TcpListener;
use std::thread;

use anyhow::Result;

use crate::Extent;
use crate::contest::{Contest, Turn};
use crate::places::Places;
use crate::process::{self, playdead};
use crate::report::Row;

/// Sends a request every 50 ms, and reconnects after an error.
const CLIENT: &str = include_str!("../../tests/kernel/drill/drill_client.py");

pub(crate) fn row(extent: Extent) -> Result<Row> {
    let places = Places::pair("drill")?;
    let listener = places.open(1)?.run(|| TcpListener::bind("10.99.0.2:7000"))??;
    thread::spawn(move || {
        for connection in listener.incoming().flatten() {
            thread::spawn(move || io::copy(&mut &connection, &mut &connection));
        }
    });
    let (client, down) = (places.name(0), if extent == Extent::Quick { "--down 3s" } else { "" });
    let mut turns = [5, 1].map(|jobs| -> Turn {
        let mut words = process::words(&format!("drill 10.99.0.2:7000 --netns {client} --inside --jobs {jobs} {down}"));
        words.extend(["--", "python3", "-c", CLIENT, "10.99.0.2", "--timeout", "0.7"].map(String::from));
        Box::new(move || Ok(vec![process::output(playdead(), &words)?.1 / 1e3]))
    });
    let contest = Contest::without_warm_up(1, &mut turns)?;
    Ok(Row::of(&contest, "drill --jobs 5", 0, 0, ("one job", 1)).unit("s"))
}
