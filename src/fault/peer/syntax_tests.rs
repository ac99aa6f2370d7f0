//! Tests of URLs, connection strings and lists as peers.

use proptest::prelude::*;

use super::{PeerSpec, parse_endpoint, parse_peers};
use crate::fault::{FaultRequest, Kind, parse_hosts, parse_names_or_peers};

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
        ("jdbc:sqlserver://db1;User Id=sa; Initial Catalog=app;", "db1:1433"),
        ("postgres://db1/app?options=-c search_path=app -c geqo=off ", "db1:5432"),
        ("http://db1:80/a%20b;jsessionid=1", "db1:80"),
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
fn a_path_after_a_port_is_ignored() {
    assert_parsed(&[
        ("zk1:2181,zk2:2181/kafka", "zk1:2181 zk2:2181"),
        ("10.0.0.1:2181/kafka/prod,[fd00::1]:2181/", "10.0.0.1:2181 [fd00::1]:2181"),
        ("lab/etcd1:2379/health", "lab/etcd1:2379"),
        ("fd00::1/64,[fd00::/64]:80,10.0.0.0/24:80", "fd00::/64 [fd00::/64]:80 10.0.0.0/24:80"),
    ]);
}

#[test]
fn a_comma_that_cannot_start_a_peer_belongs_to_its_parameter() {
    assert_parsed(&[
        ("mongodb://a/db?compressors=snappy,zlib", "a:27017"),
        ("mongodb://a,b/db?compressors=zstd,snappy,zlib, c", "a:27017 b:27017 c"),
        ("mongodb://a/?compressors=snappy,zlib,redis://b", "a:27017 b:6379"),
        ("mongodb://a/?readPreferenceTags=dc:ny,use:reporting", "a:27017"),
        ("mongodb://a/?readPreferenceTags=dc:ny,rack:1&compressors=snappy,zlib", "a:27017"),
        ("jdbc:postgresql://a/app?currentSchema=x,y,z&ssl=true", "a:5432"),
        ("jdbc:mysql://a/app?tlsVersions=TLSv1.2,TLSv1.3", "a:3306"),
    ]);
}

#[test]
fn a_server_in_a_parameter_is_a_peer_unless_it_is_a_secret() {
    assert_parsed(&[
        ("zookeeper://10.9.0.1:2181?backup=10.9.0.2:2181", "10.9.0.1:2181 10.9.0.2:2181"),
        ("clickhouse://a:1/db?alt_hosts=b:2,c:3&x=1", "a:1 b:2 c:3"),
        ("clickhouse://a:1/db?alt_hosts=b:2,c:3", "a:1 b:2 c:3"),
        ("redis://a?bypass=10.9.0.2%3A2%2C%5Bfd00::1%5D:3", "a:6379 10.9.0.2:2 [fd00::1]:3"),
        ("amqp://a?addr=amqp://u:1@b:2/v&hosts[]=[c:3,d:4]&x=1", "a:5672 b:2 c:3 d:4"),
        ("postgres://a:1%2Cb:2/db?application_name=c:3", "a:1 b:2"),
        ("jdbc:sqlserver://a;failoverPartner=b:2;password=c:3", "a:1433 b:2"),
        ("u:p@tcp(a)/db?backup=b:2", "a:3306 b:2"),
        ("jdbc:mysql://a/db?serverTimezone=GMT-05:30&authToken=b:2&wait=00:00:30", "a:3306"),
        ("http://a:1/?next=b:2", "a:1"),
    ]);
    for url in [
        "postgres://db1/app?password=s3cret&port=6432",
        "jdbc:sqlserver://db1;PortNumber=1444",
        "zookeeper://a?any=10.9.0.2",
        "zookeeper://a?backup=b",
        "zookeeper://a?any=zookeeper://b",
        "clickhouse://a:1?alt_hosts=b:2%2Cc",
        "clickhouse://a:1?alt_hosts=b:2+c",
        "redis://a?host[10.9.0.2:6379]",
        "jdbc:sqlserver://a;password={x;y=s3cret:1}",
        "jdbc:db2://a:1/db:clientRerouteAlternateServerName=b",
        "redis://a/0%2Cb:2",
        "jdbc:sqlserver://a;password=x&s3cret:1",
    ] {
        assert!(parsed(url).expect_err(url).ends_with("or in a parameter; list each server as HOST:PORT"), "{url}");
    }
}

#[test]
fn a_libpq_connection_string_is_reduced_to_its_servers() {
    assert_parsed(&[
        ("host=a port=5432", "a:5432"),
        ("dbname=app host=a", "a:5432"),
        ("host=a,b port=1,2 password='x y'", "a:1 b:2"),
        ("host=a,fd00::1 port=1", "a:1 [fd00::1]:1"),
        ("host=a,b port=,2", "a:5432 b:2"),
        ("host=a,b hostaddr=10.0.0.1, sslmode=verify-full", "10.0.0.1:5432 b:5432"),
        ("host=/run/postgresql hostaddr=10.0.0.1", "10.0.0.1:5432"),
        (r"user = app password = 'x\' port=2, host=b' host = 'a' port = 1 ", "a:1"),
        (r"password=x\ host=b host=a options='-c search_path=x,y'", "a:5432"),
        ("db1:1,host=a", "db1:1 a:5432"),
        ("redis://u:p@db1, host=a user=app@corp", "db1:6379 a:5432"),
        ("host=http://a:1,port=http://b:2", "a:1 b:2"),
    ]);
}

#[test]
fn a_go_dsn_is_reduced_to_its_server() {
    assert_parsed(&[
        ("u:p@tcp(a:3306)/db", "a:3306"),
        ("tcp(a)/", "a:3306"),
        ("u@tcp4(10.0.0.1:1)", "10.0.0.1:1"),
        ("u:p/@:?=)@tcp6([fd00::1]:1)/db?loc=Europe%2FParis", "[fd00::1]:1"),
        ("u:p@tcp(x)/@tcp([fd00::1])/db", "[fd00::1]:3306"),
        ("u:p@tcp(a)/db?charset=utf8mb4,utf8", "a:3306"),
        ("db1,u:p@tcp(a)/db,u:p@tcp(b)/db,db2", "db1 a:3306 b:3306 db2"),
        ("db1:1, u:p@tcp(a)/db?x=1, db2", "db1:1 a:3306 db2"),
        ("redis://:p@db1, u:p@tcp(a)/db", "db1:6379 a:3306"),
        ("mysql://u:p@tcp(a:1)/db", "a:1"),
    ]);
}

#[test]
fn an_http_or_etcd_url_has_one_host() {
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
        let sent = serde_json::to_value(request(kind, &peers).unwrap().with_default_ports()).unwrap();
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
        ("redis://a?password=s3cret,b:2", "starts another peer"),
        ("app:s3cret,x@db1:5432", "not shown"),
        ("Host=db1;Password=s3cret", "not shown"),
        ("db1:6379,secret=s3cret", "not shown"),
        ("db1:6379,password=s3cret", "has no host"),
        ("port=5432", "quote it as one argument"),
        ("host=/run/postgresql password=s3cret", "Unix socket"),
        ("host=a,,b password=s3cret", "empty host"),
        ("host=a,b,c port=1,2", "differ in length"),
        ("host=a port=1,db2", "differ in length"),
        ("host=a,b hostaddr=10.0.0.1", "differ in length"),
        ("host=a port=1 host=b", "repeats"),
        ("host=a prot=6432", "not a libpq KEYWORD"),
        ("host=a password=x s3cret", "not a libpq KEYWORD"),
        ("host=a password='s3cret',db2", "not a libpq KEYWORD"),
        ("host=a password='s3cret", "inside a quote"),
        ("host=a password= port=6432", "without a value"),
        ("host=a password=s3cret,db2", "starts another peer"),
        ("host=a dbname=x,host=b", "starts another peer"),
        ("host=a service=s3cret", "names a service"),
        ("host=a;password=s3cret", "invalid host or port"),
        ("host=pid port=1", "invalid host or port"),
        ("host=10.0.0.0/8", "invalid host or port"),
        ("u:s3cret@unix(/run/mysqld.sock)/db", "Unix socket"),
        ("u:s3cret@/db", "not shown"),
        ("u:s3cret@cloudsql(a:b:c)/db", "not shown"),
        ("u:s3cret@tcp()/db", "invalid DSN"),
        ("u:s3cret@tcp(a/db", "invalid DSN"),
        ("u:s3cret@tcp(a:0)/db", "a:0: invalid port"),
        ("u:s3cret,x@tcp(a)/db", "not shown"),
        ("u:1,s3cret,x@tcp(a)/db", "credentials start"),
        ("db1 u:s3cret@tcp(a)/db", "credentials start"),
        ("u:s3cret@tcp(a)/db db2", "separate peers with commas"),
        ("u:s3cret@tcp(a)/db?tls=true,db2", "starts another peer"),
        ("mongodb://a/db?compressors=snappy,db2", "starts another peer"),
        ("mongodb://a/db?compressors=snappy,db2,zlib", "starts another peer"),
        ("mongodb://a/db?appName=x,zlib", "starts another peer"),
        ("mongodb://a/db?readPreferenceTags=dc:ny,db2:1", "starts another peer"),
        ("mongodb://a/db?tls=true,u:s3cret@tcp(b)/db?x=1&y=2", "starts another peer"),
        ("10.0.0.1:80/24", "cannot tell a path"),
        ("db1:80/443", "cannot tell a path"),
        ("db1:53/udp", "use db1:53 --proto udp"),
        ("app:1/s3cret@db1", "not shown"),
        ("zk1:2181/kafka zk2", "separate peers with commas"),
        ("zk1:2181/zk2:2181", "invalid"),
        ("etcd://a:1?password=s3cret", "unknown selector ?password"),
        ("etcd://a:1,b:2?others", "single HOST:PORT"),
        ("redis://a/0 redis://:s3cret@b/0", "percent-encode"),
        ("redis://a/0 b:1", "separate peers with commas"),
        ("redis://a/0 b", "separate peers with commas"),
        ("redis://a/0\nb,c", "separate peers with commas"),
        ("redis://a/0;b", "separate peers with commas"),
        ("redis://a;b", "separate peers with commas"),
        ("redis://a?password=s3cret b", "separate peers with commas"),
        ("http://a/#top pid:7", "separate peers with commas"),
        ("http://a/health :80", "separate peers with commas"),
        ("redis://a/0 b/0?db=1", "separate peers with commas"),
        ("m1=http://a:1/ m2=http://b:2/", "separate peers with commas"),
        ("m1=http://a:1;m2=http://b:2", "separate peers with commas"),
        ("jdbc:sqlserver://a;password=s3cret b", "separate peers with commas"),
        ("redis://a u:s3cret@tcp(b)/db", "credentials from its host"),
        ("nats://u:s3cret@a:1 u:s3cret@b:2", "credentials from its host"),
        ("http://a:1;http://b:2", "separate peers with commas"),
        ("redis://a/0 host=b password=s3cret", "separate peers with commas"),
        ("redis://a/0?db=0 u:s3cret@tcp(b)/db", "separate peers with commas"),
        ("password=x://s3cret/ host=b", "separate peers with commas"),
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
    let with = parse_hosts("10.0.0.1, 10.1.0.9/255.255.0.0,https://app:pw@db1/").unwrap();
    let sent = serde_json::to_value(FaultRequest { with, ..FaultRequest::new(Kind::DeadHost, Vec::new()) }).unwrap();
    assert_eq!(sent["with"], serde_json::json!(["10.0.0.1", "10.1.0.9/255.255.0.0", "db1"]));
    assert!(parse_hosts("10.1.0.0/255.0.255.0").is_err() && parse_hosts("").is_err());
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
        (endpoint(), "(/kafka(/a)?)?").prop_map(|(endpoint, path)| (format!("{endpoint}{path}"), endpoint)),
        url("https?", 1..2, "/(app)?(\\?password=Z[a-z@]{0,3})?"),
        url(
            "redis|mongodb|jdbc:postgresql|custom",
            1..4,
            "/(app|0)?(\\?(sslmode=off&)?password=Z[a-z@]{0,3}&fields=a%2Cb&tls)?"
        ),
    ]
}

/// A connection string, and the peers that it means. Passwords contain a `Z`, and nothing else does.
fn connection_string() -> impl Strategy<Value = (String, String)> {
    let password = r"password ?= ?(Z[a-z@/#]{0,4}:?Z|'Z([a-z@,;= ]|host=|\\'){0,6}Z')";
    let libpq = (prop::collection::vec(endpoint(), 1..4), "host(addr)?", password, 0..4usize).prop_map(
        |(endpoints, keyword, password, rotation)| {
            let split = endpoints.iter().filter_map(|endpoint| parse_endpoint(endpoint));
            let (hosts, ports): (Vec<_>, Vec<_>) = split.map(|(host, port)| (host, port.to_string())).unzip();
            let hosts = format!("{keyword}={}", hosts.join(","));
            let ports = format!("port={}", ports.join(","));
            let mut settings = [hosts, ports, password, "user=app@corp".into()];
            settings.rotate_left(rotation);
            (settings.join(" "), endpoints.join(" "))
        },
    );
    let dsn = ("(app(:Z[a-z0-9@:?=()]{0,6}Z)?@)?tcp[46]?", endpoint(), "/(app)?(\\?charset=utf8mb4,utf8(&tls=true)?)?")
        .prop_map(|(start, endpoint, tail)| (format!("{start}({endpoint}){tail}"), endpoint));
    let mongodb = (endpoint(), "compressors=snappy(,zlib|,zstd){0,2}|tags=a(,[a-z]{1,3}){1,3}&password=Z")
        .prop_map(|(endpoint, query)| (format!("mongodb://{endpoint}/db?{query}"), endpoint));
    prop_oneof![libpq, dsn, mongodb]
}

/// Text made of the tokens that matter to the parser.
const TOKENS: &str = "(https?://|redis://|etcd://|unit:|pid:|db1|10\\.0\\.0\\.1|\\[fd00::1\\]|:80|\\?leader|host=| port=|\
                      tcp\\(|[,:@/?#;= é)'&]){0,9}";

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
    fn a_connection_string_means_its_servers_without_its_credentials(
        mut entries in prop::collection::vec(entry(), 0..3), last in connection_string()
    ) {
        entries.push(last);
        let (texts, expected): (Vec<_>, Vec<_>) = entries.into_iter().unzip();
        let list = texts.join(", ");
        prop_assert_eq!(parsed(&list), Ok(expected.join(" ")), "{}", list);
        let debug = format!("{:?}", parse_peers(&list));
        prop_assert!(!debug.contains('Z'), "{}", debug);
    }

    #[test]
    fn a_peer_beside_a_connection_string_is_never_dropped(
        (text, _) in connection_string(), other in "other(:80)?", separator in ", ?", is_first: bool
    ) {
        let list = if is_first { format!("{other}{separator}{text}") } else { format!("{text}{separator}{other}") };
        let result = parsed(&list);
        prop_assert!(result.as_ref().map_or(true, |peers| peers.contains(&other)), "{}: {:?}", list, result);
        prop_assert!(!result.unwrap_or_else(|error| error).contains('Z'), "{}", list);
    }

    #[test]
    fn an_unquoted_password_in_a_connection_string_is_never_shown(
        form in prop::sample::select(vec!["app:{}@tcp(db1)/app", "host=db1 password={} port=1", "password={} host=db1"]),
        password in "Z[Z@,:/?#; '=()]{0,8}"
    ) {
        let text = form.replace("{}", &password);
        let debug = format!("{:?}", parse_peers(&text));
        prop_assert!(!debug.contains('Z'), "{}: {}", text, debug);
    }

    #[test]
    fn a_password_with_unescaped_delimiters_is_never_shown(
        scheme in "postgres://|https://|etcd://|", password in "Z[Z@,:/?#; ]{0,8}", host in "db1(:5432|:0)?(/app)?"
    ) {
        let url = format!("{scheme}app:{password}@{host}");
        let debug = format!("{:?}", parse_peers(&url));
        prop_assert!(!debug.contains('Z'), "{}: {}", url, debug);
    }

    #[test]
    fn a_peer_is_sent_in_plain_form_and_read_back_unchanged(
        list in prop_oneof![TOKENS, prop_oneof![entry(), connection_string()].prop_map(|entry| entry.0)]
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
