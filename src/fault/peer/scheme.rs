//! The default ports of URL schemes.

const DEFAULT_PORTS: &[(u16, &[&str])] = &[
    (21, &["ftp"]),
    (22, &["ssh", "sftp", "git+ssh"]),
    (25, &["smtp"]),
    (80, &["http", "ws"]),
    (389, &["ldap"]),
    (443, &["https", "wss"]),
    (465, &["smtps"]),
    (636, &["ldaps"]),
    (1433, &["sqlserver", "mssql"]),
    (1521, &["oracle"]),
    (1883, &["mqtt"]),
    (2181, &["zk", "zookeeper"]),
    (3306, &["mysql", "mariadb"]),
    (4222, &["nats"]),
    (5432, &["postgres", "postgresql"]),
    (5671, &["amqps"]),
    (5672, &["amqp"]),
    (6379, &["redis", "rediss", "valkey", "valkeys"]),
    (6650, &["pulsar"]),
    (6651, &["pulsar+ssl"]),
    (7687, &["bolt", "bolt+s", "neo4j", "neo4j+s"]),
    (8500, &["consul"]),
    (8883, &["mqtts"]),
    (9042, &["cassandra"]),
    (9092, &["kafka"]),
    (11211, &["memcache", "memcached"]),
    (26257, &["cockroachdb"]),
    (26379, &["redis-sentinel", "redis+sentinel"]),
    (27017, &["mongodb"]),
];

/// Schemes that may name a driver, as in `postgresql+asyncpg`. In other schemes, a suffix can change the port.
const SQL_DIALECTS: [&str; 7] = ["postgres", "postgresql", "mysql", "mariadb", "mssql", "oracle", "cockroachdb"];

pub(super) fn is_http(scheme: &str) -> bool {
    matches!(scheme, "http" | "https")
}

/// `scheme` must be in lower case.
pub(super) fn default_port(scheme: &str) -> Option<u16> {
    let dialect = scheme.split_once('+').map(|(dialect, _)| dialect).filter(|dialect| SQL_DIALECTS.contains(dialect));
    DEFAULT_PORTS.iter().find(|(_, schemes)| schemes.contains(&dialect.unwrap_or(scheme))).map(|(port, _)| *port)
}

/// Rejects schemes in which the part after `://` is not the server's host.
pub(super) fn check_names_host(scheme: &str) -> Result<(), String> {
    match scheme.rsplit('+').next() {
        Some("srv") => Err(format!("{scheme}:// names a DNS SRV record")),
        Some("unix" | "unixs" | "socket" | "file" | "sqlite") => {
            Err(format!("{scheme}:// names a local file or socket"))
        }
        _ => Ok(()),
    }
}
