//! Joins `header` blocks, so that the rules of the inner one have the last word.

use std::collections::HashSet;

use prost::Message;

use crate::core::service::spec::config::http::{
    Header,
    header::{KeyValue, key_value},
};

/// Adds the rules of `inner` after those of `outer`. Its other settings replace those of `outer`.
pub(super) fn append(outer: &mut Header, inner: &Header) {
    make_way(outer, inner);
    outer.merge(inner.encode_to_vec().as_slice()).expect("a block that was just encoded is decoded again");
}

/// A block removes headers after all its additions, and so `outer` would remove what `inner` adds. Such a removal becomes an
/// addition of nothing, which does the same, but earlier.
pub(super) fn make_way(outer: &mut Header, inner: &Header) {
    for (added, removed, later) in [
        (&mut outer.add_request_headers, &mut outer.remove_request_headers, &inner.add_request_headers),
        (&mut outer.add_response_headers, &mut outer.remove_response_headers, &inner.add_response_headers),
    ] {
        let later: HashSet<_> = later.iter().map(|rule| spelled(&rule.key)).collect();
        added.extend(removed.extract_if(.., |name| later.contains(&spelled(name))).map(nothing));
    }
}

/// A removal takes every spelling of a name.
fn spelled(name: &str) -> String {
    name.to_ascii_lowercase().replace('_', "-")
}

fn nothing(key: String) -> KeyValue {
    let r#type = Some(key_value::Type::Eval("''".to_owned()));
    KeyValue { key, r#type, omit_if_empty: true, ..KeyValue::default() }
}
