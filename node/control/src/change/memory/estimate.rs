//! How many bytes of memory the steps of a job take. The factors are measured, and `docs/src/overload.md` has the results.

use std::collections::HashSet;

use octelium_api::{
    Kind, Object,
    control::{Change, change},
    core::service::spec::Config,
    descriptor, openapi,
};
use octelium_consensus::{
    State,
    state::{Term, footprint},
};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::MessageDescriptor;

use crate::change::{draft::Draft, plan::overlaid, rights::Rights, rules, store::Store};

/// A decoded field, and a message in a list, beside their contents.
const FIELD_BYTES: usize = 64;
const ITEM_BYTES: usize = 192;
/// The only message in a list that is much larger.
const SERVICE_CONFIG: &str = "octelium.api.main.core.v1.Service.Spec.Config";
/// Deeper messages aren't decoded.
const DEPTH_MAX: usize = 100;

/// What a plan adds to a resource: its metadata, the record of its writers, and its result.
pub const STAMP_BYTES: usize = 2 << 10;
/// What stays of that in the state.
pub const STORED_STAMP_BYTES: usize = 384;
/// A planned deletion.
pub const DELETION_BYTES: usize = 8 << 10;
/// A compiled Service, or its place in a review.
pub const SERVICE_BYTES: usize = 4 << 10;
/// An OpenAPI document takes so many times its text once it is compiled, and while it is read.
pub const COMPILED_DOCUMENT_FACTOR: usize = 9;
pub const READ_DOCUMENT_FACTOR: usize = 30;
/// A log entry is copied so often on its way to the disk and the state, and once more for each member.
const ENTRY_COPIES: usize = 6;
/// A larger change is made in parts.
const ENTRY_BYTES_MAX: usize = 12 << 20;

/// A message once it is decoded, which for many small fields is far more than its length.
pub fn decoded(descriptor: &MessageDescriptor, message: &[u8]) -> usize {
    let mut bytes = message.len();
    add_fields(&mut bytes, descriptor, message, DEPTH_MAX);
    bytes
}

/// Stops at what is malformed, as the decoder will.
fn add_fields(bytes: &mut usize, descriptor: &MessageDescriptor, mut rest: &[u8], depth_left: usize) -> Option<()> {
    while !rest.is_empty() {
        let (number, wire_type) = decode_key(&mut rest).ok()?;
        *bytes += FIELD_BYTES;
        if wire_type != WireType::LengthDelimited {
            skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?;
            continue;
        }

        let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
        let value = rest.split_off(..length)?;
        let Some(field) = descriptor.get_field(number) else { continue };
        let prost_reflect::Kind::Message(inner) = field.kind() else { continue };
        if field.is_list() {
            *bytes += if inner.full_name() == SERVICE_CONFIG { size_of::<Config>() } else { ITEM_BYTES };
        }
        add_fields(bytes, &inner, value, depth_left.checked_sub(1)?)?;
    }
    Some(())
}

/// Making drafts of these changes.
pub fn drafts<'c>(changes: impl IntoIterator<Item = &'c Change>) -> usize {
    let of_draft = |one: &Change| {
        let Some(change::Change::Put(message)) = &one.change else { return None };
        let kind = descriptor::pool().get_message_by_name(&format!("octelium.api.main.core.v1.{}", one.kind))?;
        Some(size_of::<Draft>() + decoded(&kind, message))
    };
    let sizes: Vec<_> = changes.into_iter().filter_map(of_draft).collect();

    // The one that is being checked is there twice more.
    sizes.iter().sum::<usize>() + 2 * sizes.iter().max().unwrap_or(&0)
}

/// Planning these drafts and, unless it is a dry run, committing them.
pub fn plan<'d>(
    store: &Store,
    rights: Option<&Rights>,
    drafts: impl IntoIterator<Item = &'d Draft>,
    is_dry_run: bool,
) -> usize {
    let state = store.state();
    // A refusal's figure must not tell a limited caller what is stored.
    let may_compare = rights.is_none_or(Rights::is_whole);
    let is_stored = |object: &Object| {
        let stored = state.row_by_name(object.kind(), object.name()).filter(|_| may_compare).map(|row| row.read());
        stored.is_some_and(|stored| overlaid(&stored.object, object) == stored.object)
    };

    let mut bytes = 0;
    let mut entry_bytes = 0;
    for Draft { object, secret, .. } in drafts {
        let data_bytes = secret.as_ref().map_or(0, |data| data.len());
        let copies = if secret.is_none() && is_stored(object) {
            1
        } else if is_dry_run {
            2
        } else {
            entry_bytes += object.encoded_len() + data_bytes;
            3
        };
        bytes += copies * footprint::of(object) + STAMP_BYTES + data_bytes;
    }
    bytes + entry_bytes.min(ENTRY_BYTES_MAX) * (ENTRY_COPIES + store.replica.known_members().len())
}

/// The name of the Config that has a Service's OpenAPI document.
pub fn document_of(object: &Object) -> Option<&str> {
    Some(&openapi::block(rules::service_spec(object)?)?.from_config)
}

/// Those of all Services.
pub fn documents(state: &State) -> HashSet<&str> {
    state.with_term(Kind::Service, Term::OpenApi).filter_map(|stored| document_of(&stored.object)).collect()
}

fn document_lengths(state: &State) -> impl Iterator<Item = usize> {
    documents(state).into_iter().filter_map(|name| Some(state.by_name(Kind::Config, name)?.bytes()))
}

/// A state with its views.
pub fn state(state: &State) -> usize {
    state.footprint() + COMPILED_DOCUMENT_FACTOR * document_lengths(state).sum::<usize>()
}

/// Compiling all Services of a state once more.
pub fn services(state: &State) -> usize {
    SERVICE_BYTES * state.count(Kind::Service)
        + COMPILED_DOCUMENT_FACTOR * document_lengths(state).sum::<usize>()
        + READ_DOCUMENT_FACTOR * document_lengths(state).max().unwrap_or(0)
}
