//! TLS for health checks, configured with the same PEM files as `etcdctl`.
//!
//! The server's certificate must name the node's address, its name or its `server-name`. With `etcd://`, it must name
//! the host that the member advertises. With `--kube`, it may also name the pod's StatefulSet DNS name or `localhost`.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{self, Path, PathBuf};
use std::sync::{Arc, OnceLock};

use anyhow::{Context, Result, bail, ensure};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};

use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    AlertDescription, CertificateError, ClientConfig, ClientConnection, DigitallySignedStruct, Error, RootCertStore,
    SignatureScheme,
};
use serde::{Deserialize, Serialize};

use crate::error::Usage;
use crate::linux::file::read_text;

const SUPPORTED_KEYS: &str = "playdead supports RSA (2048 to 4096 bits), P-256, P-384 and Ed25519 keys, but not P-521";

static FOR_ETCD_URLS: OnceLock<TlsFiles> = OnceLock::new();

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct TlsFiles {
    /// The CA bundle for verifying servers. The default is the public web CAs.
    pub(crate) cacert: Option<PathBuf>,
    pub(crate) cert: Option<PathBuf>,
    pub(crate) key: Option<PathBuf>,
}

impl TlsFiles {
    /// Uses these files for all `etcd://` peers of this process. Only the first call has an effect.
    pub(crate) fn use_for_etcd_urls(self) {
        let _ = FOR_ETCD_URLS.set(self);
    }

    pub(crate) fn for_etcd_urls() -> Self {
        FOR_ETCD_URLS.get().cloned().unwrap_or_default()
    }

    pub(crate) fn relative_to(self, directory: &Path) -> Self {
        let path = |path: Option<PathBuf>| path.map(|path| directory.join(path));
        Self { cacert: path(self.cacert), cert: path(self.cert), key: path(self.key) }
    }

    /// The paths are absolute, because a script may change its directory.
    pub(crate) fn etcdctl_variables(&self) -> BTreeMap<String, String> {
        let Self { cacert, cert, key } = self;
        let mut variables = BTreeMap::new();
        for (name, file) in [("ETCDCTL_CACERT", cacert), ("ETCDCTL_CERT", cert), ("ETCDCTL_KEY", key)] {
            if let Some(Ok(file)) = file.as_ref().map(path::absolute) {
                variables.insert(name.into(), file.display().to_string());
            }
        }
        variables
    }

    /// Reads and validates the files. Returns `None` if there are none.
    pub(crate) fn read(&self) -> Result<Option<Tls>> {
        let client = match (&self.cert, &self.key) {
            (Some(cert), Some(key)) => {
                let cert = read_valid(cert, certificates)?;
                let key = read_valid(key, |key| identity(&cert, key))?;
                Some((cert, key))
            }
            (None, None) => None,
            _ => bail!(Usage("a client certificate needs both cert and key".into())),
        };
        let cacert = self.cacert.as_deref().map(|path| read_valid(path, roots)).transpose()?;
        if cacert.is_none() && client.is_none() {
            return Ok(None);
        }
        Ok(Some(Tls { cacert, client }))
    }
}

fn read_valid<T>(path: &Path, parse: impl FnOnce(&str) -> Result<T>) -> Result<String> {
    let text = read_text(path)?;
    parse(&text).map_err(|error| Usage(format!("{}: {error}", path.display())))?;
    Ok(text)
}

/// The contents of [`TlsFiles`]. A remote session reads no files, so it receives these.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tls {
    cacert: Option<String>,
    /// The certificate chain and its key.
    client: Option<(String, String)>,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").finish_non_exhaustive()
    }
}

impl Tls {
    /// A client that accepts a certificate for any of `names`. The first name is sent as SNI.
    pub(super) fn client<'a>(&self, names: impl Iterator<Item = &'a str>) -> Result<ClientConnection> {
        let names: Vec<_> = names.filter_map(|name| ServerName::try_from(name.to_owned()).ok()).collect();
        let first = names.first().context("no valid TLS server name; set server-name")?.clone();
        let web = || Ok(RootCertStore { roots: webpki_roots::TLS_SERVER_ROOTS.to_vec() });
        let roots = Arc::new(self.cacert.as_deref().map_or_else(web, roots)?);
        #[allow(deprecated, reason = "health checks need no post-quantum algorithms, and ring builds much faster")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let inner = WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(&provider)).build()?;
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyName { inner, names }));
        let config = match &self.client {
            Some((cert, key)) => {
                config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity(cert, key)?)))
            }
            None => config.with_no_client_auth(),
        };
        Ok(ClientConnection::new(Arc::new(config), first)?)
    }
}

fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>> {
    let found: Vec<_> = CertificateDer::pem_slice_iter(pem.as_bytes()).filter_map(Result::ok).collect();
    ensure!(!found.is_empty(), "the file contains no certificate");
    Ok(found)
}

fn roots(pem: &str) -> Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates(pem)?);
    ensure!(!roots.is_empty(), "the file contains no valid CA certificate");
    Ok(roots)
}

fn identity(cert: &str, key: &str) -> Result<CertifiedKey> {
    let chain = certificates(cert)?;
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).context("the file contains no unencrypted private key")?;
    let key = any_supported_type(&key).with_context(|| format!("unsupported key type; {SUPPORTED_KEYS}"))?;
    // `CertifiedKey::keys_match` cannot parse X.509 v1 certificates, which servers accept.
    let is_in_certificate = |public: &[u8]| chain[0].windows(public.len()).any(|bytes| bytes == public);
    ensure!(key.public_key().is_none_or(|public| is_in_certificate(&public)), "the key does not match the certificate");
    Ok(CertifiedKey::new(chain, key))
}

/// Describes a failed handshake, with the likely remedy.
pub(super) fn explain(error: &Error) -> String {
    use CertificateError::{
        NotValidForNameContext, UnknownIssuer, UnsupportedSignatureAlgorithmContext,
        UnsupportedSignatureAlgorithmForPublicKeyContext,
    };
    match error {
        Error::InvalidCertificate(UnknownIssuer) => format!("{error}; check cacert"),
        Error::InvalidCertificate(NotValidForNameContext { .. }) => {
            format!("{error}; use a name from the certificate in the etcd:// URL or as server-name")
        }
        Error::InvalidCertificate(
            UnsupportedSignatureAlgorithmContext { .. } | UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        ) => {
            format!("the server certificate has an unsupported signature; {SUPPORTED_KEYS}")
        }
        Error::AlertReceived(AlertDescription::HandshakeFailure) => {
            format!("handshake failed: no common algorithm, or a client certificate is required; {SUPPORTED_KEYS}")
        }
        Error::AlertReceived(_) => format!("{error}; check the client certificate (cert, key)"),
        Error::InvalidMessage(_) => "the server does not use TLS".into(),
        _ => error.to_string(),
    }
}

/// Full certificate verification, for a server that has several names. playdead connects to a member by address, while
/// its certificate may have only DNS names.
#[derive(Debug)]
struct AnyName {
    inner: Arc<WebPkiServerVerifier>,
    names: Vec<ServerName<'static>>,
}

impl ServerCertVerifier for AnyName {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        first_name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verify = |name: &ServerName<'_>| self.inner.verify_server_cert(certificate, intermediates, name, ocsp, now);
        verify(first_name).or_else(|error| self.names.iter().find_map(|name| verify(name).ok()).ok_or(error))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
