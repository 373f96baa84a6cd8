//! Keeps this program's CA file in step with a rotation. Only the cluster's own CAs in it are touched, and a file without
//! one is left alone: the API then has a certificate from elsewhere.

use std::{fs, io::Write, path::Path};

use anyhow::Context;
use octelium_api::text;
use rustls_pki_types::{CertificateDer, pem::PemObject};

use crate::{config::Settings, output, session::Cluster};

const END: &str = "-----END CERTIFICATE-----";

fn is_own(block: &str, domain: &str) -> bool {
    let name = format!("Octelium CA of {domain}");
    // In DER, a space or a byte that is no part of a host name follows.
    let is_name =
        |bytes: &[u8]| bytes.starts_with(name.as_bytes()) && !matches!(bytes[name.len()], b'.' | b'-' | b'a'..=b'z');
    CertificateDer::from_pem_slice(block.as_bytes()).is_ok_and(|der| der.windows(name.len() + 1).any(is_name))
}

/// The file and its text, if it has a CA of the cluster.
fn read(settings: &Settings) -> Option<(&Path, String)> {
    let path = settings.ca_file.as_deref()?;
    let text = text::decode(fs::read(path).ok()?).ok()?;
    let has_own = text.split_inclusive(END).any(|block| is_own(block, &settings.domain));
    has_own.then_some((path, text))
}

/// Also trusts `certificate`. If the file can't be written, this run uses a copy in `directory`.
pub fn add(cluster: &mut Cluster, certificate: &str, directory: Option<&Path>) -> anyhow::Result<()> {
    let Some((path, text)) = read(cluster.settings()) else { return Ok(()) };
    let (mut path, both) = (path.to_owned(), format!("{}\n{certificate}", text.trim_end()));
    if let Err(error) = overwrite(&path, &both) {
        let problem = format!("the new CA can't be added to {}: {error}", path.display());
        path = directory.with_context(|| format!("{problem}; pass --save-to"))?.join("trusted.pem");
        output::warning(&format!("{problem}; use the new ca.pem from now on"));
        fs::write(&path, both).with_context(|| path.display().to_string())?;
    }
    cluster.trust(path)
}

/// Stops trusting the cluster's other CAs.
pub fn keep_only(settings: &Settings, certificate: &str) {
    let Some((path, text)) = read(settings).filter(|_| is_own(certificate, &settings.domain)) else { return };
    let others: String = text.split_inclusive(END).filter(|block| !is_own(block, &settings.domain)).collect();
    let wanted = format!("{}\n{certificate}", others.trim());
    if wanted.trim() == text.trim() {
        return;
    }
    match overwrite(path, wanted.trim_start()) {
        Ok(()) => {
            output::note(&format!("{} now has the cluster's current CA, without its earlier ones", path.display()))
        }
        Err(error) => output::warning(&format!("the old CA is still in {}: {error}", path.display())),
    }
}

/// In place, so that its owner, its mode and links to it stay. The file is never empty.
fn overwrite(path: &Path, text: &str) -> std::io::Result<()> {
    let mut file = fs::File::options().write(true).open(path)?;
    file.write_all(text.as_bytes())?;
    file.set_len(text.len() as u64)?;
    file.sync_all()
}
