//! Makes a command trust the cluster's CA besides those that it would trust anyway, or in a sandbox only the relay's.

use std::{env, fs, path::Path, process::Command};

use anyhow::Context;
use base64::{Engine, engine::general_purpose::STANDARD};
use octelium_api::text;

use crate::output;

/// Each names a file of CAs, which for most of them replaces the system's.
const VARIABLES: [&str; 6] = [
    "SSL_CERT_FILE",
    "REQUESTS_CA_BUNDLE",
    "CURL_CA_BUNDLE",
    "AWS_CA_BUNDLE",
    "NODE_EXTRA_CA_CERTS",
    "CODEX_CA_CERTIFICATE",
];
/// Those of programs that fetch code, and don't always read the others.
const TOOL_VARIABLES: [&str; 5] = ["GIT_SSL_CAINFO", "CARGO_HTTP_CAINFO", "npm_config_cafile", "PIP_CERT", "DENO_CERT"];
const PEM_LINE_BYTES: usize = 48;

/// Gives each variable a file in `directory`, with the CAs that it names now, or else the system's, and those of `ca_file`.
pub fn add(command: &mut Command, ca_file: &Path, directory: &Path) -> anyhow::Result<()> {
    let own = text::decode(fs::read(ca_file).with_context(|| format!("CA file {}", ca_file.display()))?)?;
    let own = text::pem(&own);
    let system: String = rustls_native_certs::load_native_certs().certs.iter().map(|der| pem(der)).collect();
    if system.is_empty() {
        output::warning(
            "this system has no trusted certificates, so the command may trust only the cluster's CA; set SSL_CERT_FILE",
        );
    }
    for name in VARIABLES {
        let named = env::var_os(name).and_then(|path| fs::read(path).ok());
        let file = directory.join(name).with_extension("pem");
        fs::write(&file, [named.as_deref().unwrap_or(system.as_bytes()), b"\n", own.as_bytes()].concat())?;
        command.env(name, file);
    }
    Ok(())
}

/// Gives all variables one file in `directory`, with just this CA.
pub fn only(command: &mut Command, ca_pem: &str, directory: &Path) -> anyhow::Result<()> {
    let file = directory.join("ca.pem");
    fs::write(&file, ca_pem)?;
    command.envs(VARIABLES.iter().chain(&TOOL_VARIABLES).map(|name| (name, &file)));
    Ok(())
}

fn pem(der: &[u8]) -> String {
    let lines: Vec<_> = der.chunks(PEM_LINE_BYTES).map(|line| STANDARD.encode(line)).collect();
    format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
}
