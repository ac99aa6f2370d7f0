//! Faults, partitions and probes.

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use clap::ValueEnum;
use playdead::{
    Code, Connections, Counters, Direction, Error, ErrorKind, Fault, InjectedFault, IpNet, Kind, Loss, LossScope,
    Netns, Observation, OpenConnections, Outcome, Partition, Probe, Proto, Result, Traffic,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

const MINUTE: Duration = Duration::from_secs(60);

fn plain_data<T: Debug + Clone + PartialEq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + 'static>() {}
fn value<T: Copy + Eq + Debug + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + 'static>() {}
fn json_value<T: Serialize + DeserializeOwned>() {}
fn option<T: ValueEnum + Default>() {}
fn shared<T: Debug + Send + Sync + Unpin>() {}
fn builder<T: Debug + Clone + Send + Sync>() {}
fn key<T: Ord + Hash + Display>() {}
fn error<T: std::error::Error + Send + Sync + From<anyhow::Error> + 'static>() {}

/// Compiles only if the types keep their traits.
const _: &[fn()] = &[
    value::<(Kind, OpenConnections, Code, Loss, LossScope, Connections, Direction, Proto)>,
    value::<(Probe, ErrorKind, Counters, Traffic)>,
    plain_data::<(Observation, Outcome)>,
    builder::<(Fault, Partition<'static>)>,
    json_value::<(Kind, Connections, Direction, Proto, Probe)>,
    option::<Connections>,
    option::<Direction>,
    option::<Proto>,
    shared::<(Netns, InjectedFault)>,
    key::<Probe>,
    error::<Error>,
];

#[test]
fn kinds_keep_their_variants_and_text() {
    let name = |kind: Kind| match kind {
        Kind::DeadHost => "dead-host",
        Kind::DeadProcess(OpenConnections::Fin | OpenConnections::Reset) => "dead-process",
        Kind::Hush => "hush",
        Kind::HungProcess(None | Some(0..=u32::MAX)) => "hung-process",
        Kind::Unreachable(_) => "unreachable",
        Kind::Lossy(Loss {
            per_myriad: 0..=u32::MAX,
            scope: LossScope::Packet | LossScope::Connection { seed: 0.. },
        }) => "lossy",
        Kind::Rebooted => "rebooted",
        Kind::Slow(_) => "slow",
        _ => "a later kind",
    };
    let kinds = Kind::PLAIN;
    for kind in kinds {
        assert_eq!((kind.verb(), Kind::plain(name(kind))), (name(kind), Some(kind)));
        assert_eq!(kind.to_string().parse(), Ok::<_, ()>(kind));
        assert_eq!(serde_json::from_value::<Kind>(json!(kind)).unwrap(), kind);
    }
    let those = |has: fn(Kind) -> bool| kinds.into_iter().filter(|kind| has(*kind)).map(name).collect::<Vec<_>>();
    assert_eq!(those(Kind::needs_port), ["dead-process", "hush", "hung-process"]);
    assert_eq!(those(Kind::refuses), ["dead-process", "unreachable", "rebooted"]);
    assert_eq!(those(Kind::affects_neighbours), ["dead-host", "lossy"]);
    assert!(matches!("slow:delay=1s".parse(), Ok(Kind::Slow(shape)) if shape.delay == Duration::from_secs(1)));

    let loss = Loss { per_myriad: 250, scope: LossScope::Connection { seed: 5 } };
    assert_eq!((loss.to_string(), "2.5%:seed=5".parse()), ("2.50%:seed=5".into(), Ok::<_, ()>(loss)));
    assert_eq!(OpenConnections::value_variants().iter().map(|open| open.name()).collect::<Vec<_>>(), ["fin", "reset"]);
}

#[test]
fn options_keep_their_variants_and_methods() {
    let (Connections::All | Connections::Open | Connections::New) = Connections::default();
    let (Direction::Both | Direction::To | Direction::From) = Direction::default();
    let (Proto::All | Proto::Ip | Proto::Tcp | Proto::Udp) = Proto::default();
    assert_eq!(
        [Connections::default().name(), Direction::default().name(), Proto::default().name()],
        ["all", "both", "all"]
    );
    assert!(Direction::To.to() && !Direction::To.from());
    assert!(Proto::Ip.is_every() && !Proto::Tcp.meets(Proto::Udp) && Proto::Tcp.numbers() == [6]);

    let codes: [Code; 7] = Code::ALL;
    let (Code::Host
    | Code::Net
    | Code::Port
    | Code::Protocol
    | Code::HostProhibited
    | Code::NetProhibited
    | Code::AdminProhibited) = codes[0];
    assert_eq!(Code::value_variants(), codes);
    assert_eq!((Code::Port.name(), Code::Port.is_hard()), ("port", true));
    assert_eq!((Code::Port.errnos(false), Code::Port.icmp(true)), (&["ECONNREFUSED"][..], &[(1, 4)][..]));
}

#[test]
fn probes_and_outcomes_keep_their_variants() {
    let (all, usual): ([Probe; 10], [Probe; 6]) = (Probe::ALL, Probe::USUAL);
    for probe in all {
        let opens_before = match probe {
            Probe::Idle | Probe::Writing | Probe::UserTimeout | Probe::Keepalive => true,
            Probe::Connect | Probe::PollConnect | Probe::Udp | Probe::UdpRecverr | Probe::Ping | Probe::RawPing => {
                false
            }
        };
        assert_eq!((probe.opens_before(), probe.name().parse()), (opens_before, Ok::<_, String>(probe)));
    }
    assert_eq!(usual[0].to_string(), "connect");

    let outcome = Outcome::errno("EPIPE");
    let text: String = match outcome.clone() {
        Outcome::Errno { errno: text } | Outcome::Untried { why: text } => text,
        Outcome::IcmpError { kind: 0..=u8::MAX, code: 0..=u8::MAX }
        | Outcome::Answered
        | Outcome::Connected
        | Outcome::Acknowledged
        | Outcome::Unacknowledged
        | Outcome::EndOfFile
        | Outcome::Silence => String::new(),
    };
    assert_eq!((text, json!(outcome)), (outcome.to_string(), json!({ "outcome": "errno", "errno": "EPIPE" })));
}

#[test]
fn a_fault_is_injected_observed_and_healed() -> Result<()> {
    let netns = Netns::current()?;
    let listener = netns.run(|| TcpListener::bind("127.0.0.9:0").unwrap())?;
    let peer: SocketAddr = listener.local_addr().unwrap();
    let builder = Fault::dead_process(peer).and("127.0.0.8:1").with("127.0.0.0/8".parse::<IpNet>().unwrap());
    let builder = builder.direction(Direction::Both).proto(Proto::All).connections(Connections::All).connects_to(1);
    let fault: InjectedFault = builder.name("api").lease(MINUTE).replace().require_hits(false).inject(&netns)?;
    let (name, _notes): (String, &[String]) = (fault.name(), fault.notes());
    assert_eq!(name, "api");

    let observations: Vec<Observation> = netns.probe(peer, MINUTE)?;
    let Observation { target, probe, outcome, started_ms, took_ms, steps, sent, first_line, tcp, errors } =
        observations[0].clone();
    let _: (f64, f64, u32, Option<String>) = (started_ms, took_ms, sent, first_line);
    let _: Vec<(f64, String)> = steps.iter().map(|step| (step.at_ms, format!("{:?}", step.what))).collect();
    let _: Option<(&'static str, [u32; 3], [u64; 2])> =
        tcp.map(|tcp| (tcp.state, [tcp.unacked, tcp.not_sent, tcp.retransmits], [tcp.bytes_acked, tcp.bytes_received]));
    let _: Vec<(String, u8, u8, String, Option<IpAddr>)> =
        errors.into_iter().map(|error| (error.origin, error.kind, error.code, error.errno, error.from)).collect();
    assert_eq!((target, probe, outcome), (peer, Probe::Connect, Outcome::errno("ECONNREFUSED")));
    assert_eq!((observations[0].connected_ms(), observations[0].summary()), (None, "ECONNREFUSED".into()));
    assert_eq!(json!(observations[0])["errno"], "ECONNREFUSED");

    let Counters { to_peer: Traffic { packets, bytes }, from_peer: _from_peer } = fault.counters()?;
    assert!(packets > 0u64 && bytes > 0u64);
    assert_eq!(json!(Counters::default())["to_peer"], json!(Traffic::default()));
    fault.renew(MINUTE)?;
    fault.heal()
}

#[test]
fn every_constructor_and_error_kind_remains() -> Result<()> {
    let peer = "127.0.0.9:80";
    let (by_pid, by_path) = (Netns::of_process(std::process::id())?, Netns::at(Path::new("/proc/self/ns/net"))?);
    for (fault, kind) in [
        (Fault::dead_host(peer), "dead-host"),
        (Fault::hung_process(peer), "hung-process"),
        (Fault::unreachable(peer), "unreachable"),
        (Fault::rebooted(peer), "rebooted"),
        (Fault::lossy(peer, 2.5), "lossy"),
        (Fault::new(Kind::Hush, peer), "hush"),
    ] {
        assert!(fault.clone().require_hits(false).inject(&by_pid)?.name().starts_with(kind));
    }
    let error: Error = Fault::dead_process("127.0.0.9").inject(&by_path).unwrap_err();
    assert_eq!(
        [ErrorKind::Usage, ErrorKind::Missing, ErrorKind::Failed].map(|kind| kind == error.kind()),
        [true, false, false]
    );
    Ok(())
}

#[test]
fn a_partition_is_injected_and_healed() -> Result<(), Error> {
    let shell = |script: &str| assert!(Command::new("sh").args(["-ec", script]).status().unwrap().success());
    shell(
        "for n in 1 2; do ip netns add n$n; ip -n n$n link add br0 up type bridge; ip -n n$n addr add 10.0.0.$n dev br0; done",
    );
    let (a, b) = (Netns::named("n1")?, Netns::named("n2")?);
    shell("ip netns del n1; ip netns del n2");
    assert_eq!(Partition::default().inject().unwrap_err().kind(), ErrorKind::Usage);
    let partition = Partition::new().group([&a]).group(vec![&b]).one_way().lease(MINUTE);
    partition.clone().require_hits(false).inject()?.heal()
}
