//! Names of what objects become: a readable start, and a digest that tells them apart.

use aws_lc_rs::digest::{SHA256, digest};

use crate::{Key, context::Context};

/// The gateway's Namespace for the Services of objects outside teams, and for all their Secrets.
pub const NAMESPACE: &str = "octelium-routes";

/// With a hyphen and the digest, this makes the 40 bytes of the longest name.
const START_BYTES_MAX: usize = 25;
const DIGEST_BYTES: usize = 7;

/// The name of one of an object's Services.
pub(crate) fn service(cx: &Context<'_>, owner: &Key, part: &str) -> String {
    format!("{}.{}", plain(owner, part), cx.team(&owner.namespace).map_or(NAMESPACE, |team| team.name.as_str()))
}

/// The name of one of an object's Secrets. It is in no team, which could otherwise send a granted key anywhere.
pub(crate) fn secret(owner: &Key, part: &str) -> String {
    format!("{}.{NAMESPACE}", label(&format!("tls-{}", owner.name), &format!("{owner} {part}")))
}

/// A name for something of an object, valid in the gateway and in Kubernetes.
pub(crate) fn plain(owner: &Key, part: &str) -> String {
    label(&owner.name, &format!("{owner} {part}"))
}

/// The digest is a cryptographic one, or one namespace could take the names of another's objects.
pub(crate) fn label(start: &str, identity: &str) -> String {
    let words = start.split(|sign: char| !sign.is_ascii_lowercase() && !sign.is_ascii_digit());
    let mut name = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-");
    if !name.starts_with(|sign: char| sign.is_ascii_lowercase()) {
        name.insert(0, 'k');
    }
    name.truncate(START_BYTES_MAX);
    format!("{}-{:0digits$x}", name.trim_end_matches('-'), number(identity), digits = 2 * DIGEST_BYTES)
}

/// The same for the same text on every node and in every version.
pub(crate) fn number(text: &str) -> u64 {
    let digest = digest(&SHA256, text.as_bytes());
    digest.as_ref().iter().take(DIGEST_BYTES).fold(0, |number, byte| (number << 8) | u64::from(*byte))
}
