//! The programs that met a fault.

use std::io::Write;
use std::net::{TcpListener, TcpStream};

use playdead::{Fault, Netns, Result};

#[test]
fn an_outcome_names_the_program_that_met_the_fault() -> Result<()> {
    let listener = TcpListener::bind("127.0.0.9:0").unwrap();
    let peer = listener.local_addr().unwrap();
    let mut client = TcpStream::connect(peer).unwrap();
    let fault = Fault::dead_host(peer).inject(&Netns::current()?)?;
    client.write_all(b"request").unwrap();
    let outcome = fault.finish()?;

    let programs: Vec<String> = outcome.hit_by();
    assert_eq!(programs.len(), 1);
    assert!(programs[0].contains(&std::process::id().to_string()), "{programs:?}");
    outcome.require_hits()
}

#[test]
fn an_outcome_lists_the_known_gaps() -> Result<()> {
    // Excepting a local address spares all of its traffic.
    let fault = Fault::dead_host("127.0.0.9").except("127.0.0.1").require_hits(false).inject(&Netns::current()?)?;
    let outcome = fault.finish()?;

    let gaps: Vec<String> = outcome.gaps();
    assert!(gaps.iter().any(|gap| gap.contains("127.0.0.1")), "{gaps:?}");
    assert_eq!(outcome.hit_by(), Vec::<String>::new());
    Ok(())
}
