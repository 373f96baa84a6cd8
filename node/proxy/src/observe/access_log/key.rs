//! `key` of a record: the Credential that has made the caller's Session. The record outlives it, and so has its scope too.

use octelium_actors::sessions::SessionEntry;
use octelium_api::{meta::ObjectReference, scope::Lists};

use super::members::Members;

/// The most bytes of names in each list of a scope, which every record of the key repeats.
const LIST_BYTES_MAX: usize = 256;

/// Writes nothing if no Credential has made `session`, or the root of its tasks.
#[inline]
pub fn write(out: &mut impl Members, session: &SessionEntry) {
    let root = session.root();
    if let Some(credential) = root.status().and_then(|status| status.credential_ref.as_ref()) {
        out.cached("key", &root.credential.recorded, |out| members(out, credential, root));
    }
}

#[cold]
fn members(out: &mut impl Members, credential: &ObjectReference, session: &SessionEntry) {
    // The index of records expects it first.
    out.text("name", &credential.name);
    out.text("uid", &credential.uid);
    if !session.credential.is_key {
        return;
    }

    out.boolean("isAPIKey", true);
    out.object("scope", |out| {
        lists(out, session.scope_of_key().unwrap_or_default());
        out.boolean("mayAdminister", !session.credential.is_without_roles);
    });
}

fn lists(out: &mut impl Members, Lists { services, models, tools }: Lists<'_>) {
    let mut left_out = 0;
    for (key, names) in [("services", services), ("models", models), ("tools", tools)] {
        let mut bytes = 0;
        let fitting = names.iter().take_while(|name| {
            bytes += name.len() + r#""","#.len();
            bytes <= LIST_BYTES_MAX
        });
        // An empty list would read as "all".
        if let Some(shown) = names.get(..fitting.count().max(1)) {
            out.json(key, &shown.into());
            left_out += names.len() - shown.len();
        }
    }

    if left_out > 0 {
        out.size("namesLeftOut", left_out as u64);
    }
}
