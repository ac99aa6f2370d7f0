//! Scopes and outcomes.

use std::fmt::Debug;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::process::Command;
use std::time::Duration;

use playdead::{ErrorKind, Fault, FaultOutcome, Netns, Proto, Result, Scope};

fn value<T: Debug + Clone + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + 'static>() {}

/// Compiles only if the types keep their traits.
const _: &[fn()] = &[value::<Scope>, value::<FaultOutcome>];

/// This needs systemd, so only its signature is checked.
const _: fn(&str) -> Scope = Scope::unit;

#[test]
fn a_fault_scoped_to_this_process_reports_its_hits_and_contacts() -> Result<()> {
    let listener = TcpListener::bind("127.0.0.9:0").unwrap();
    let peer = listener.local_addr().unwrap();
    let fault = Fault::dead_host(peer).scope(Scope::process()).require_hits(false).inject(&Netns::current()?)?;
    TcpStream::connect_timeout(&peer, Duration::from_millis(200)).unwrap_err();
    let outcome: FaultOutcome = fault.finish()?;
    TcpStream::connect(peer).unwrap();

    let hits: Option<u64> = outcome.hits();
    let contacted: Option<Vec<(SocketAddr, Proto)>> = outcome.contacted();
    assert!(hits > Some(0));
    assert_eq!(contacted, Some(vec![(peer, Proto::Tcp)]));
    assert_eq!(outcome.early_ends(), Vec::<String>::new());
    outcome.require_hits()
}

#[test]
fn a_fault_scoped_to_another_process_spares_this_one() -> Result<()> {
    let listener = TcpListener::bind("127.0.0.9:0").unwrap();
    let peer = listener.local_addr().unwrap();
    let netns = Netns::current()?;
    let mut process = Command::new("sleep").arg("infinity").spawn().unwrap();
    let fault = Fault::dead_process(peer).scope(Scope::pid(process.id())).require_hits(false).inject(&netns);
    let connection = TcpStream::connect(peer);
    let outcome = fault.and_then(playdead::InjectedFault::finish);
    process.kill().unwrap();
    process.wait().unwrap();

    connection.unwrap();
    let outcome = outcome?;
    assert_eq!(outcome.hits(), Some(0));
    assert_eq!(outcome.require_hits().unwrap_err().kind(), ErrorKind::Failed);
    assert_eq!(Fault::dead_process(peer).scope(Scope::pid(0)).inject(&netns).unwrap_err().kind(), ErrorKind::Usage);
    Ok(())
}

#[test]
fn the_outcome_of_a_removed_fault_has_an_early_end() -> Result<()> {
    let fault = Fault::dead_host("127.0.0.9").name("removed").lease(Duration::from_secs(600));
    let fault = fault.clone().require_hits(false).inject(&Netns::current()?)?;
    assert!(Command::new("nft").arg("delete table inet playdead-removed").status().unwrap().success());
    let outcome = fault.finish()?;
    assert_eq!(outcome.early_ends().len(), 1);
    assert_eq!(outcome.contacted(), None);
    assert_eq!(outcome.require_hits().unwrap_err().kind(), ErrorKind::Failed);
    Ok(())
}
