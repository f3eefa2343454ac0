//! The certificates of `pontoon dev --tls`: made at the first start, and used again from then on.
//! The key of their CA is kept, to issue certificates for users at any time.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use net::authority::{self, Authority, Holder};
use net::{AllowedNames, CertificateError, CertificateFiles, Certificates, Dialer, Use};
use server::Config;

use super::super::CommandError;

/// The nodes share one certificate, and the clients share a second certificate.
const NODE: &str = "node";
const CLIENT: &str = "client";

/// The certificates of the cluster's nodes and clients.
pub(super) struct Tls {
    /// Certificate files passed to the nodes; `None` if their configuration file names the files.
    node: Option<CertificateFiles>,
    client: CertificateFiles,
    pub(super) dialer: Dialer,
}

impl Tls {
    /// Finds or makes the certificates of nodes that are reached at this address.
    pub(super) fn prepare(data_dir: &Path, ip: IpAddr) -> Result<Self, CommandError> {
        // The nodes are told where the files are, and may run in another folder.
        let folder = std::path::absolute(data_dir.join("tls")).map_err(CommandError::new)?;
        let node = authority::files(&folder, NODE);
        let client = authority::files(&folder, CLIENT);
        if !serves(&node, ip) || open(&client).is_err() {
            make(&folder, ip).map_err(CommandError::new)?;
        }
        let certificates = open(&client).map_err(CommandError::new)?;
        Ok(Self { node: Some(node), client, dialer: Dialer::new(Some(certificates)) })
    }

    /// The certificates that the nodes' configuration file names, if they can be used: what is
    /// wrong with them is the nodes' to tell.
    pub(super) fn configured(config: &Path) -> Option<Self> {
        let (config, _) = Config::from_file(config).ok()?;
        let client = config.security.files()?;
        let dialer = Dialer::new(Some(open(&client).ok()?));
        Some(Self { node: None, client, dialer })
    }

    /// Flags of `pontoon start`.
    pub(super) fn node_flags(&self) -> Vec<String> {
        self.node.as_ref().map_or_else(Vec::new, flags)
    }

    /// How to connect, for people.
    pub(super) fn hint(&self, address: SocketAddr) -> String {
        let flags = flags(&self.client).join(" ");
        format!("pontoon dev: the nodes speak TLS: pontoon shell --addr {address} {flags}")
    }
}

/// Checks the value of `--user`.
pub(super) fn user_name(name: &str) -> Result<String, &'static str> {
    match name.chars().count() {
        1..=64 => Ok(name.to_owned()),
        _ => Err("the common name of a certificate has 1 to 64 characters"),
    }
}

/// Issues a client certificate for each user, and returns the flags with which each connects.
pub(super) fn issue(data_dir: &Path, users: &[String]) -> Result<Vec<String>, CommandError> {
    let folder = std::path::absolute(data_dir.join("tls")).map_err(CommandError::new)?;
    let for_user = |user: &String| {
        if !folder.is_dir() {
            let hint =
                "--data-dir must name the directory of a cluster that was started with --tls";
            return Err(CommandError::new(format!("{} does not exist: {hint}", folder.display())));
        }
        // A user may be named `node` or `../ca`.
        let stem = format!("user-{}", escaped(user));
        let holder = Holder { name: user, hosts: &[], expires: None };
        let files = Authority::open(&folder).and_then(|it| it.sign_into(&stem, &holder));
        Ok(flags(&files.map_err(CommandError::new)?).join(" "))
    };
    users.iter().map(for_user).collect()
}

/// Percent-encodes the characters that mean something to a path or a shell.
fn escaped(user: &str) -> String {
    let escape = |c: char| match !c.is_ascii() || c.is_alphanumeric() || "-_.@".contains(c) {
        true => c.to_string(),
        false => format!("%{:02X}", u32::from(c)),
    };
    user.chars().map(escape).collect()
}

fn open(files: &CertificateFiles) -> Result<Certificates, CertificateError> {
    Certificates::open(files.clone(), Use::Client)
}

fn serves(files: &CertificateFiles, ip: IpAddr) -> bool {
    let certificates = Certificates::open(files.clone(), Use::Node(AllowedNames::default()));
    certificates.is_ok_and(|certificates| certificates.name(&SocketAddr::new(ip, 0).to_string()))
}

fn make(folder: &Path, ip: IpAddr) -> Result<(), CertificateError> {
    std::fs::create_dir_all(folder)
        .map_err(|cause| CertificateError::File { path: folder.to_owned(), cause })?;
    let mut hosts = vec!["localhost".to_owned(), "127.0.0.1".to_owned(), "::1".to_owned()];
    if !ip.is_loopback() {
        hosts.push(ip.to_string());
    }
    // The CA file may be what is damaged. If it cannot be removed, its next use says why.
    let _ = std::fs::remove_file(authority::files(folder, NODE).ca);
    let authority = Authority::open(folder)?;
    authority.sign(&Holder { name: NODE, hosts: &hosts, expires: None })?;
    authority.sign(&Holder { name: CLIENT, hosts: &[], expires: None })?;
    Ok(())
}

/// As `pontoon start` and the tools take them.
fn flags(files: &CertificateFiles) -> Vec<String> {
    let (certificate, key) = files.own.as_ref().expect("both have a certificate");
    let flag = |name: &str, path: &Path| [name.to_owned(), path.display().to_string()];
    let all = [flag("--ca", &files.ca), flag("--cert", certificate), flag("--key", key)];
    all.into_iter().flatten().collect()
}
