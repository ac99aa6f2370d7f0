//! How clients reach the members of the private cluster. The members' flags, drill's own access and etcdctl's variables
//! must agree. The peer port always uses plain HTTP and IPv4 addresses.

use std::collections::BTreeMap;
use std::env;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Result;

use super::auth;
use crate::cluster::{Access, Credentials, TlsFiles, TokenCache};
use crate::lab::{Certificates, Node};

const PORT: u16 = 2379;

/// If drill has inherited one of these, it describes another cluster.
const CLUSTER_VARIABLES: [&str; 14] = [
    "ETCDCTL_CACERT",
    "ETCDCTL_CERT",
    "ETCDCTL_KEY",
    "ETCDCTL_USER",
    "ETCDCTL_PASSWORD",
    "ETCDCTL_DISCOVERY_SRV",
    "ETCDCTL_DISCOVERY_SRV_NAME",
    "ETCDCTL_INSECURE_TRANSPORT",
    "ETCDCTL_INSECURE_SKIP_TLS_VERIFY",
    // For the v2 API.
    "ETCDCTL_CA_FILE",
    "ETCDCTL_CERT_FILE",
    "ETCDCTL_KEY_FILE",
    "ETCDCTL_USERNAME",
    "ETCDCTL_ENDPOINT",
];

pub(super) struct ClientPort {
    pub(super) tls: Option<Certificates>,
    pub(super) has_auth: bool,
    pub(super) has_host_names: bool,
}

impl ClientPort {
    /// The `HOST:PORT` that a member advertises and the service is given.
    pub(super) fn authority(&self, member: &str, address: SocketAddr) -> String {
        if self.has_host_names { format!("{member}:{}", address.port()) } else { address.to_string() }
    }

    pub(super) fn flags(&self, member: &Node) -> Vec<String> {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let authority = self.authority(&member.name, SocketAddr::new(member.addresses[0], PORT));
        let mut flags = vec![
            format!("--listen-client-urls={scheme}://[::]:{PORT}"),
            format!("--advertise-client-urls={scheme}://{authority}"),
        ];
        if let Some(files) = &self.tls {
            flags.push("--client-cert-auth".into());
            flags.push(format!("--trusted-ca-file={}", files.ca().display()));
            flags.push(format!("--cert-file={}", files.certificate(&member.name).display()));
            flags.push(format!("--key-file={}", files.key(&member.name).display()));
        }
        if self.has_auth {
            flags.extend(auth::FLAGS.map(String::from));
        }
        flags
    }

    /// For drill's own requests.
    pub(super) fn access(&self) -> Result<Access> {
        let mut access = Access { tokens: TokenCache::Lab(Arc::default()), ..Access::default() };
        access.tls = self.client_files().read()?;
        if self.has_auth {
            access.credentials = Some(Credentials { user: Some(auth::ROOT.into()), password: auth::PASSWORD.into() });
        }
        Ok(access)
    }

    /// etcdctl's variables other than the endpoints. It ignores one that is empty.
    pub(super) fn environment(&self) -> BTreeMap<String, String> {
        let mut variables = BTreeMap::new();
        for name in CLUSTER_VARIABLES {
            if env::var_os(name).is_some() {
                variables.insert(name.into(), String::new());
            }
        }

        variables.extend(self.client_files().etcdctl_variables());
        if self.has_auth {
            variables.insert("ETCDCTL_USER".into(), auth::ROOT.into());
            variables.insert("ETCDCTL_PASSWORD".into(), auth::PASSWORD.into());
        }
        variables
    }

    fn client_files(&self) -> TlsFiles {
        let Some(files) = &self.tls else { return TlsFiles::default() };
        TlsFiles {
            cacert: Some(files.ca()),
            cert: Some(files.certificate(Certificates::CLIENT)),
            key: Some(files.key(Certificates::CLIENT)),
        }
    }
}
