//! Tests of URLs and lists as peers.

use proptest::prelude::*;

use super::{PeerSpec, parse_endpoint, parse_peers};
use crate::fault::{FaultRequest, parse_names_or_peers, parse_prefixes};

/// The canonical peers of a list, separated by spaces.
fn parsed(list: &str) -> Result<String, String> {
    Ok(parse_peers(list)?.iter().map(PeerSpec::canonical).collect::<Vec<_>>().join(" "))
}

#[track_caller]
fn assert_parsed(cases: &[(&str, &str)]) {
    for (list, expected) in cases {
        assert_eq!(parsed(list).as_deref(), Ok(*expected), "{list}");
    }
}

fn request(kind: &str, peers: &serde_json::Value) -> serde_json::Result<FaultRequest> {
    serde_json::from_value(serde_json::json!({ "kind": kind, "peers": peers }))
}

#[test]
fn a_url_is_reduced_to_its_hosts_and_ports() {
    assert_parsed(&[
        ("redis://db1:6380/0", "db1:6380"),
        ("REDIS://db1", "db1:6379"),
        ("postgres://app@db1/app", "db1:5432"),
        ("postgresql+asyncpg://app@[fd00::1]/app", "[fd00::1]:5432"),
        ("redis+sentinel://db1/primary", "db1:26379"),
        ("tcp://10.0.0.1:9000", "10.0.0.1:9000"),
        ("mongodb://a:1,b/db?replicaSet=rs0", "a:1 b:27017"),
        ("mongodb://u:p@a:1, [fd00::2]:2/db", "a:1 [fd00::2]:2"),
        ("jdbc:postgresql://a,b:5433/app?user=app@corp", "a:5432 b:5433"),
        ("jdbc:mysql:replication://a,b/app", "a:3306 b:3306"),
        ("jdbc:sqlserver://db1;user=sa;password=p@ss%2Cword", "db1:1433"),
        ("etcd://root:pw@db1:2379/", "etcd://db1:2379"),
        ("etcd://a:1,b:2?leader", "etcd://a:1?leader etcd://b:2?leader"),
    ]);
}

#[test]
fn commas_separate_peers_and_the_hosts_of_a_url() {
    assert_parsed(&[
        ("db1:2379, db2:2379 ,\n db3:2379", "db1:2379 db2:2379 db3:2379"),
        ("a=http://db1:2380,b-1=https://db2:2380", "db1:2380 db2:2380"),
        ("nats://u:p@a,nats://u:p@b", "a:4222 b:4222"),
        ("db1,redis://:a,b@db2/0,db3", "db1 db2:6379 db3"),
        ("redis://db1:1/q?fields=a%2Cb&c=d", "db1:1"),
        ("https://db1:1/q?fields=a%2Cb,db2", "db1:1 db2"),
        ("redis://a/0,10.0.0.0/24", "a:6379 10.0.0.0/24"),
        ("redis://a,10.0.0.2:1/0", "a:6379 10.0.0.2:1"),
        ("redis://a?db=0, b", "a:6379 b"),
        ("redis://a?db=0,redis://b", "a:6379 b:6379"),
    ]);
}

#[test]
fn the_peers_of_earlier_releases_keep_their_meaning() {
    assert_parsed(&[
        ("https://db1/health", "db1"),
        ("http://[fd00::1]", "fd00::1"),
        ("http://db1:80-90", "db1:80-90"),
        ("http://db1:80/users/@me", "db1:80"),
        ("http://db1:80?mail=a@b", "db1:80"),
        ("http://a:1,10.0.0.0/24,lab/etcd1:2", "a:1 10.0.0.0/24 lab/etcd1:2"),
        ("http://a:1/health,b", "a:1 b"),
        ("http://a:1/health?verbose,b", "a:1 b"),
        ("http://a:1?next=http://c,b:2", "a:1 b:2"),
        ("http://a:1,unit:pg@15.service,pid:7", "a:1 unit:pg@15.service pid:7"),
        ("etcd://a:1,b", "etcd://a:1 b"),
        ("etcd://a:1?leader,b:2,etcd://c:3?others", "etcd://a:1?leader b:2 etcd://c:3?others"),
    ]);
}

#[test]
fn an_http_url_gets_its_default_port_only_where_a_port_is_required() {
    let peers = serde_json::json!("https://app:pw@db1/health, http://[fd00::1]");
    for (kind, expected) in [("dead-host", ["db1", "[fd00::1]"]), ("dead-process", ["db1:443", "[fd00::1]:80"])] {
        let sent = serde_json::to_value(request(kind, &peers).unwrap()).unwrap();
        assert_eq!(sent["peers"], serde_json::json!(expected));
    }
}

#[test]
fn an_error_gives_the_reason_and_no_password() {
    for (list, reason) in [
        ("gopher://app:s3cret@db1", "no default port is known for gopher://; use db1:PORT"),
        ("amqp+ssl://db1", "no default port"),
        ("mongodb+srv://app:s3cret@cluster.example.org", "SRV record"),
        ("unix:///run/redis.sock", "local file or socket"),
        ("postgres:///app?password=s3cret", "has no host"),
        ("redis://:s3cret@db1:99999", "db1:99999: invalid port"),
        ("redis://a,,b", "has no host"),
        ("postgres://app:s3cret/x@db1/app", "percent-encode"),
        ("postgres://app:1/s3cret@db1/app", "percent-encode"),
        ("postgres://app:x@s3cret#y@db1/app", "percent-encode"),
        ("https://app:s3cret/x@db1", "percent-encode"),
        ("nats://u:s3cret@a:1,u:s3cret@b:2", "credentials from its host"),
        ("redis://db1,app@db2", "credentials from its host"),
        ("redis://db1:1,app@db2", "credentials from its host"),
        ("postgres://db1/app?sslmode=require,db2", "starts another peer"),
        ("jdbc:sqlserver://db1;password=x,s3cret", "starts another peer"),
        ("redis://10.0.0.1,10.1.0.0/24", "cannot tell a prefix"),
        ("postgres://db1/app?password=s3cret&port=6432", "port in a parameter"),
        ("jdbc:sqlserver://db1;PortNumber=1444", "port in a parameter"),
        ("app:s3cret,x@db1:5432", "not shown"),
        ("host=db1 password=s3cret", "not shown"),
        ("db1:6379,password=s3cret", "not shown"),
        ("etcd://a:1?password=s3cret", "unknown selector ?password"),
        ("etcd://a:1,b:2?others", "single HOST:PORT"),
        ("redis://a/0 redis://:s3cret@b/0", "percent-encode"),
        ("redis://a/0 b:1", "separate peers with commas"),
        ("http://a:1;http://b:2", "separate peers with commas"),
        ("a:1 b:2", "separate peers with commas"),
        ("a:1;b:2", "separate peers with commas"),
        ("a:80,443", "a port without a host"),
        ("a,", "extra comma"),
        (",a", "extra comma"),
        ("a, ,b", "extra comma"),
    ] {
        let error = parsed(list).expect_err(list);
        assert!(error.contains(reason) && !error.contains("s3cret"), "{list}: {error}");
    }
    for peers in [serde_json::json!([["redis://:s3cret@db1"]]), serde_json::json!({ "url": "redis://:s3cret@db1" })] {
        let error = request("dead-host", &peers).unwrap_err().to_string();
        assert!(error.contains("as a string") && !error.contains("s3cret"), "{error}");
    }
}

#[test]
fn heal_and_with_read_the_same_lists() {
    let names = parse_names_or_peers("42, fd00:0::1,redis://:a,b@db1/0,v1..2").unwrap();
    assert_eq!(names, ["42", "fd00::1", "db1:6379", "v1..2"]);
    let prefixes = parse_prefixes("10.0.0.1, 10.1.0.9/255.255.0.0").unwrap();
    assert_eq!(prefixes, ["10.0.0.1/32", "10.1.0.0/16"].map(|prefix| prefix.parse().unwrap()));
    assert!(parse_prefixes("10.1.0.0/255.0.255.0").is_err() && parse_prefixes("").is_err());
}

#[test]
fn an_advertised_url_may_have_a_wildcard_address() {
    assert_eq!(parse_endpoint("http://0.0.0.0:2379/"), Some(("0.0.0.0", 2379)));
    assert_eq!(parse_endpoint("https://[::]:2380"), Some(("::", 2380)));
    assert_eq!(parse_endpoint("db1:2379"), Some(("db1", 2379)));
    assert_eq!(parse_endpoint("http://db1"), None);
}

/// A host and port in canonical form.
fn endpoint() -> impl Strategy<Value = String> {
    let host = prop_oneof!["db[a-z0-9]{1,4}(\\.example\\.org)?", "10\\.0\\.[0-9]\\.[1-9]", "\\[fd00::[1-9a-f]\\]"];
    (host, 1..=u16::MAX).prop_map(|(host, port)| format!("{host}:{port}"))
}

/// An entry of a list, and the peers that it means. Passwords contain a `Z`, and nothing else does.
fn entry() -> impl Strategy<Value = (String, String)> {
    let credentials = "((app)?:Z([a-z0-9@,:;!$&+ ]|%2F){0,8}Z@|app@)?";
    let url = |schemes: &'static str, hosts, tail: &'static str| {
        ("(m[0-9]=)?", schemes, credentials, prop::collection::vec(endpoint(), hosts), tail).prop_map(
            |(name, scheme, credentials, hosts, tail)| {
                (format!("{name}{scheme}://{credentials}{}{tail}", hosts.join(",")), hosts.join(" "))
            },
        )
    };
    prop_oneof![
        endpoint().prop_map(|endpoint| (endpoint.clone(), endpoint)),
        url("https?", 1..2, "/(app)?(\\?password=Z[a-z@]{0,3})?"),
        url(
            "redis|mongodb|jdbc:postgresql|custom",
            1..4,
            "/(app|0)?(\\?(sslmode=off&)?password=Z[a-z@]{0,3}&fields=a%2Cb&tls)?"
        ),
    ]
}

/// Text made of the tokens that matter to the parser.
const TOKENS: &str =
    "(https?://|redis://|etcd://|unit:|pid:|db1|10\\.0\\.0\\.1|\\[fd00::1\\]|:80|\\?leader|[,:@/?#;= é]){0,9}";

proptest! {
    #[test]
    fn a_list_means_its_entries_without_their_credentials(
        entries in prop::collection::vec(entry(), 1..4), separator in ", ?"
    ) {
        let (texts, expected): (Vec<_>, Vec<_>) = entries.into_iter().unzip();
        let list = texts.join(&separator);
        prop_assert_eq!(parsed(&list), Ok(expected.join(" ")), "{}", list);
        let debug = format!("{:?}", parse_peers(&list));
        prop_assert!(!debug.contains('Z'), "{}", debug);
    }

    #[test]
    fn a_password_with_unescaped_delimiters_is_never_shown(
        scheme in "postgres://|https://|etcd://|", password in "Z[Z@,:/?#; ]{0,8}", host in "db1(:5432|:0)?(/app)?"
    ) {
        let url = format!("{scheme}app:{password}@{host}");
        let debug = format!("{:?}", parse_peers(&url));
        prop_assert!(!debug.contains('Z'), "{}: {}", url, debug);
    }

    /// Remote hosts may run a release that parses neither lists nor URLs other than `etcd://`.
    #[test]
    fn a_peer_is_sent_in_plain_form_and_read_back_unchanged(
        list in prop_oneof![TOKENS, entry().prop_map(|entry| entry.0)]
    ) {
        for peer in parse_peers(&list).unwrap_or_default() {
            let sent = serde_json::to_value(&peer).unwrap();
            let sent = sent.as_str().unwrap();
            prop_assert!(!sent.trim_start_matches("etcd://").contains("://") && !sent.contains([',', ' ']), "{}", sent);
            let received: PeerSpec = sent.parse().unwrap();
            prop_assert_eq!((received.host, received.ports), (peer.host, peer.ports));
        }
    }
}
