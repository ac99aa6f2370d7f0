//! Flaps, slow links, targets and `Quorum`.

use std::fmt::{Debug, Display};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use playdead::{
    ErrorKind, Fault, Flap, InjectedFault, Itself, Netns, Partition, Quorum, QuorumStatus, Result, SlowLink,
};

const MINUTE: Duration = Duration::from_secs(60);

fn settings<T: Debug + Copy + Default + Send + Sync + Unpin + 'static>() {}
fn marker<T: Debug + Copy + Display + Send + Sync + 'static>() {}
fn builder<T: Debug + Clone + Send + Sync>() {}
fn report<T: Debug + Clone + Display + Send + Sync + 'static>() {}

/// Compiles only if the types keep their traits.
const _: &[fn()] =
    &[settings::<(Flap, SlowLink)>, marker::<Itself>, builder::<Quorum<'static>>, report::<QuorumStatus>];

/// These need a container engine or Kubernetes, so only their signatures are checked.
const _: [fn(&str) -> Result<Netns>; 2] = [Netns::of_container, Netns::of_pod];
const _: fn() -> Quorum<'static> = || Quorum::of_kube("sts/etcd").kube_context("kind").kube_namespace(String::new());

/// Creates namespaces with the addresses 10.0.0.1 and 10.0.0.2, which last as long as the handles.
fn two_namespaces() -> Result<[Netns; 2]> {
    let shell = |script: &str| assert!(Command::new("sh").args(["-ec", script]).status().unwrap().success());
    shell(
        "for n in 1 2; do
           ip netns add n$n; ip -n n$n link set lo up
           ip -n n$n link add br0 up type bridge; ip -n n$n addr add 10.0.0.$n dev br0
         done",
    );
    let namespaces = [Netns::named("n1")?, Netns::named("n2")?];
    shell("ip netns del n1; ip netns del n2");
    Ok(namespaces)
}

#[test]
fn a_slow_fault_passes_and_counts_packets() -> Result<()> {
    let listener = TcpListener::bind("127.0.0.9:0").unwrap();
    let (netns, peer) = (Netns::current()?, listener.local_addr().unwrap());
    let link = SlowLink::new().delay(Duration::from_millis(2)).delay_jitter(Duration::from_millis(1));
    let link = link.rate(10_000_000u64).mtu(1400u16);
    let fault: InjectedFault = Fault::slow(peer, link).require_hits(false).inject(&netns)?;
    TcpStream::connect(peer).unwrap();
    assert!(fault.counters()?.to_peer.packets > 0);
    let (dropped, early_ends): (u64, Vec<String>) = (fault.dropped(), fault.early_ends());
    assert_eq!((dropped, early_ends), (0, vec![]));
    fault.heal()?;

    Fault::slow(peer, link.reorder(1.0).duplicate(2.0).corrupt(3.0)).require_hits(false).inject(&netns)?.heal()?;
    assert_eq!(Fault::slow(peer, SlowLink::default()).inject(&netns).unwrap_err().kind(), ErrorKind::Usage);
    Ok(())
}

#[test]
fn a_fault_flaps_and_spares_its_exceptions() -> Result<()> {
    let listener = TcpListener::bind("0.0.0.0:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let flap = Flap::new().up(MINUTE).down(MINUTE).jitter(5u8).seed(u64::MAX).cycles(2u64);
    let builder = Fault::dead_process(format!("127.0.0.8/31:{port}")).except("127.0.0.8");
    let fault =
        builder.allow_lockout().allow_host_network().flap(flap).require_hits(false).inject(&Netns::current()?)?;
    assert_eq!(["127.0.0.8", "127.0.0.9"].map(|host| TcpStream::connect((host, port)).is_ok()), [true, false]);
    fault.heal()
}

#[test]
fn a_target_fails_itself() -> Result<()> {
    let [netns, _] = two_namespaces()?;
    let mut process = netns.run(|| Command::new("sleep").arg("infinity").spawn())?.unwrap();
    let fault =
        Netns::of_process(process.id()).and_then(|target| Fault::dead_host(Itself).require_hits(false).inject(&target));
    let healed = fault.and_then(InjectedFault::heal);
    process.kill().unwrap();
    process.wait().unwrap();
    healed
}

#[test]
fn a_partition_is_named_replaced_and_flapped() -> Result<()> {
    let [a, b] = two_namespaces()?;
    let partition = Partition::new().group([&a]).group([&b]).name("split").allow_lockout().allow_host_network();
    let first = partition.clone().lease(MINUTE).require_hits(false).inject()?;
    let second = partition.clone().one_way().replace().require_hits(false).inject()?;
    assert_eq!([first.name(), second.name()], ["split"; 2]);
    drop((first, second));
    partition.flap(Flap::new().up(MINUTE).down(MINUTE)).require_hits(false).inject()?.heal()
}

#[test]
fn a_quorum_is_reported_and_awaited() -> Result<()> {
    let [a, b] = two_namespaces()?;
    let down = Quorum::of([&a, &b]).check("zookeeper").timeout(MINUTE);
    let status: QuorumStatus = down.status()?;
    assert_eq!((status.is_healthy(), status.through(), status.without_quorum()), (false, vec![], vec!["n1", "n2"]));
    let (leader, term, _notes): (Option<&str>, Option<u64>, &[String]) =
        (status.leader(), status.term(), status.notes());
    assert_eq!((leader, term), (None, None));
    assert_eq!(down.wait(Duration::from_millis(1)).unwrap_err().kind(), ErrorKind::Failed);

    let path: PathBuf = std::env::temp_dir().join("nodes.toml");
    let node =
        format!("nodes.up = {{ pid = {}, addresses = ['127.0.0.1'], check.command = 'true' }}", std::process::id());
    std::fs::write(&path, node).unwrap();
    let status = Quorum::of_nodes(&path).timeout(MINUTE).wait(MINUTE);
    std::fs::remove_file(path).unwrap();
    assert_eq!(status?.through(), ["up"]);
    Ok(())
}
