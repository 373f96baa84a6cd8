//! `--from-file` and `--sha256`: a key that its holder already has. Only its digest leaves this machine.

use std::path::Path;

use anyhow::{Context, bail};
use aws_lc_rs::digest::{SHA256, digest};
use octelium_api::{
    control::{ImportKeysRequest, ImportedKey, imported_key_result::State},
    imported_key::{self, CHARS},
};

use crate::{
    UsageError,
    exit::{self, Exit},
    input, output,
    session::Cluster,
};

const FILE_BYTES_MAX: u64 = 4 << 10;

/// The key that the flags give, if any.
pub fn read(name: &str, file: Option<&Path>, sha256: Option<&str>) -> anyhow::Result<Option<ImportedKey>> {
    let sha256 = match (file, sha256) {
        (Some(path), _) => digest_of_file(path)?,
        (None, Some(text)) if imported_key::parse_digest(text).is_some() => text.to_owned(),
        // It isn't quoted, since it may be the key itself.
        (None, Some(_)) => bail!(UsageError("--sha256: expected 64 hexadecimal digits".into())),
        (None, None) => return Ok(None),
    };
    Ok(Some(ImportedKey { name: name.to_owned(), sha256 }))
}

fn digest_of_file(path: &Path) -> anyhow::Result<String> {
    let bytes = input::read(path, FILE_BYTES_MAX)?;
    let key = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).trim_ascii();
    Ok(digest_of(key).map_err(|problem| UsageError(format!("--from-file: {problem}")))?)
}

/// Its SHA-256 in hexadecimal, or why it could never work.
pub fn digest_of(key: &[u8]) -> Result<String, String> {
    if !imported_key::has_form(key) {
        return Err(format!(
            "expected one key of {} to {} ASCII characters, without spaces, `,`, `;` or `\"`, and no JWT",
            CHARS.start(),
            CHARS.end()
        ));
    }
    Ok(Vec::from_iter(digest(&SHA256, key).as_ref().iter().map(|byte| format!("{byte:02x}"))).concat())
}

/// Whether its Credential has it already. It fails if the import would.
pub(super) async fn is_present(cluster: &mut Cluster, key: &ImportedKey) -> anyhow::Result<bool> {
    Ok(send(cluster, key, true).await? == State::Present)
}

/// Makes it the token of its Credential.
pub(super) async fn import(cluster: &mut Cluster, key: &ImportedKey) -> anyhow::Result<()> {
    send(cluster, key, false).await.map(drop)
}

async fn send(cluster: &mut Cluster, key: &ImportedKey, dry_run: bool) -> anyhow::Result<State> {
    // Whoever names a single key means it, even if it has ended before.
    let request = ImportKeysRequest { keys: vec![key.clone()], dry_run, again: true };
    let response = Box::pin(cluster.control(async |control| control.import_keys(request.clone()).await)).await?;
    response.warnings.iter().for_each(|warning| output::warning(warning));

    let result = response.results.first().context("the response lacks the key")?;
    let conflict = match result.state() {
        State::NameTaken => format!("Credential `{}` has another token: choose another name", key.name),
        _ if result.name != key.name => format!("this key was imported already, as `{}`", result.name),
        state => return Ok(state),
    };
    Err(exit::Error::new(Exit::Conflict, conflict).into())
}
