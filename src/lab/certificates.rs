//! The certificates of a lab with TLS.
//!
//! No certificate has a common name. With authentication, etcd would accept that name in place of a login, and its JSON
//! gateway would refuse the client.
//!
//! The client's key has mode 0644, because a container that mounts it may run as any user. On the host, a private
//! directory above it admits only the service's user. The CA's key is never stored.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use nix::unistd::User;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};

use super::layout::Layout;
use super::nodes::tls_directory;

const CA: &str = "ca";
const PUBLIC_DIRECTORY: u32 = 0o755;
const PUBLIC: u32 = 0o644;
const SECRET: u32 = 0o600;
const PRIVATE_DIRECTORY: u32 = 0o700;
const SEARCHABLE: u32 = 0o111;

/// PEM files that are removed with their lab.
pub(crate) struct Certificates {
    directory: PathBuf,
}

impl Certificates {
    /// The subject of the certificate that all clients share. The other subjects are the members.
    pub(crate) const CLIENT: &str = "client";

    /// A member's certificate is valid only for its own name and addresses.
    pub(crate) fn issue(layout: &Layout) -> Result<Self> {
        let files = Self { directory: tls_directory(&layout.name) };
        files.create_directory().with_context(|| format!("cannot create {}", files.directory.display()))?;

        let issuer = files.issue_ca()?;
        files.issue_to(Self::CLIENT, Vec::new(), &issuer)?;
        for member in layout.roles().into_iter().filter(|role| role.is_etcd()) {
            let mut hosts = vec![member.to_string()];
            hosts.extend(layout.addresses(member).iter().map(ToString::to_string));
            files.issue_to(&member.to_string(), hosts, &issuer)?;
        }
        Ok(files)
    }

    pub(crate) fn ca(&self) -> PathBuf {
        self.certificate(CA)
    }

    pub(crate) fn certificate(&self, subject: &str) -> PathBuf {
        self.directory_of(subject).join(format!("{subject}.crt"))
    }

    pub(crate) fn key(&self, subject: &str) -> PathBuf {
        self.directory_of(subject).join(format!("{subject}.key"))
    }

    /// The files that a client needs share a directory, which a container can mount.
    fn directory_of(&self, subject: &str) -> PathBuf {
        if [Self::CLIENT, CA].contains(&subject) {
            self.private_directory().join("client")
        } else {
            self.directory.clone()
        }
    }

    /// Lets this user read the client's key. Until then, only root can.
    pub(crate) fn give_client_key_to(&self, user: &User) -> Result<()> {
        let directory = self.private_directory();
        lchown(&directory, Some(user.uid.as_raw()), None)
            .with_context(|| format!("cannot give {} to user {}", directory.display(), user.name))
    }

    fn private_directory(&self) -> PathBuf {
        self.directory.join("private")
    }

    /// The umask may have closed this directory, the lab's and that of all labs to other users.
    fn create_directory(&self) -> io::Result<()> {
        fs::create_dir_all(&self.directory)?;
        for directory in self.directory.ancestors().take(3) {
            let mode = directory.metadata()?.permissions().mode();
            fs::set_permissions(directory, Permissions::from_mode(mode | SEARCHABLE))?;
        }
        DirBuilder::new().mode(PRIVATE_DIRECTORY).create(self.private_directory())?;

        let for_clients = self.directory_of(Self::CLIENT);
        fs::create_dir(&for_clients)?;
        fs::set_permissions(for_clients, Permissions::from_mode(PUBLIC_DIRECTORY))
    }

    fn issue_ca(&self) -> Result<Issuer<'static, KeyPair>> {
        let mut params = CertificateParams::default();
        params.distinguished_name = distinguished_name("CA");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];

        let key = KeyPair::generate()?;
        write(&self.ca(), &params.self_signed(&key)?.pem(), PUBLIC)?;
        Ok(Issuer::new(params, key))
    }

    fn issue_to(&self, subject: &str, hosts: Vec<String>, issuer: &Issuer<KeyPair>) -> Result<()> {
        let is_client = subject == Self::CLIENT;
        let mut params = CertificateParams::new(hosts)?;
        params.distinguished_name = distinguished_name(subject);
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // A member's gateway is a client of the member itself.
        params.extended_key_usages = if is_client { vec![ClientAuth] } else { vec![ServerAuth, ClientAuth] };
        // Python 3.13 requires it.
        params.use_authority_key_identifier_extension = true;

        let key = KeyPair::generate()?;
        write(&self.certificate(subject), &params.signed_by(&key, issuer)?.pem(), PUBLIC)?;
        write(&self.key(subject), &key.serialize_pem(), if is_client { PUBLIC } else { SECRET })
    }
}

fn distinguished_name(subject: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::OrganizationName, "playdead lab");
    name.push(DnType::OrganizationalUnitName, subject);
    name
}

/// Ignores the umask.
fn write(path: &Path, pem: &str, mode: u32) -> Result<()> {
    let failure = || format!("cannot write {}", path.display());
    let mut file = File::options().write(true).create_new(true).mode(mode).open(path).with_context(failure)?;
    file.set_permissions(Permissions::from_mode(mode)).with_context(failure)?;
    file.write_all(pem.as_bytes()).with_context(failure)
}
