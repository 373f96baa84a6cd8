//! Rewrites a Kubernetes custom resource as the manifest that it stands for. The operator and `octeliumctl` both read
//! it this way, so that one file means the same to both.

use std::{borrow::Cow, collections::BTreeMap, rc::Rc};

use super::{
    alias::Normalised,
    scalar::{self, Scalar, quote},
    tree::{Content, Entry, Error, Node},
};
use crate::{
    Kind,
    kubernetes::{
        API_VERSION, DATA_FROM, SECRET_REF,
        metadata::{self, ANNOTATED, Map},
    },
};

/// Members of `metadata` that mean something to Kubernetes alone.
const BOOKKEEPING: [&str; 9] = [
    "uid",
    "resourceVersion",
    "generation",
    "creationTimestamp",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
    "finalizers",
    "ownerReferences",
    "managedFields",
];

/// The members of the manifest; `None` if the document isn't a custom resource.
pub(super) fn normalise<'t>(kind: Kind, entries: &[Entry<'t>]) -> Option<Normalised<'t>> {
    let version = entries.iter().find(|entry| entry.key == "apiVersion")?;
    if scalar::scalar(&version.value) != Some(Scalar::Text(API_VERSION)) || !Kind::WRITTEN.contains(&kind) {
        return None;
    }
    let mut out = Normalised { entries: Vec::new(), notes: Vec::new(), errors: Vec::new() };
    for entry in entries {
        match (&*entry.key, &entry.value.content) {
            ("apiVersion" | "status", _) => {}
            ("metadata", Content::Mapping(members)) => {
                let members = metadata(members, &mut out);
                out.entries.push(with_members(entry, members));
            }
            (DATA_FROM, _) if kind == Kind::Secret && entries.iter().any(|other| other.key == "data") => {
                let message = "stands for `data`, which is given too; keep one".to_owned();
                out.errors.push(Error { at: entry.at, path: DATA_FROM.to_owned(), message });
            }
            ("data" | DATA_FROM, _) if kind == Kind::Secret && is_reference(entry) => {
                let note = "only the operator reads a Kubernetes Secret; the Secret keeps the data that is stored";
                out.notes.push((entry.at, note.to_owned()));
            }
            ("spec", Content::Mapping(members))
                if kind == Kind::Secret
                    && members.iter().any(|member| member.key == "data" && is_reference(member)) =>
            {
                let message = "only the operator reads a Kubernetes Secret; write `value` here".to_owned();
                out.errors.push(Error { at: entry.at, path: format!("spec.data.{SECRET_REF}"), message });
            }
            _ => out.entries.push(entry.clone()),
        }
    }
    Some(out)
}

fn is_reference(data: &Entry<'_>) -> bool {
    matches!(&data.value.content, Content::Mapping(members) if members.len() == 1 && members[0].key == SECRET_REF)
}

fn metadata<'t>(members: &[Entry<'t>], out: &mut Normalised<'t>) -> Vec<Entry<'t>> {
    let mut kept = Vec::new();
    for member in members {
        match (&*member.key, &member.value.content) {
            (key, _) if BOOKKEEPING.contains(&key) => {}
            ("namespace", _) => {
                let note = "`metadata.namespace` is Kubernetes' and is ignored; a Service's Namespace is part of its \
                            name: `name.namespace`";
                out.notes.push((member.at, note.to_owned()));
            }
            ("labels", Content::Mapping(pairs)) => kept.extend(read_map(Map::Labels, member, pairs, out)),
            ("annotations", Content::Mapping(pairs)) => kept.extend(read_map(Map::Annotations, member, pairs, out)),
            (key, _) => match ANNOTATED.iter().find(|(_, name)| *name == key) {
                Some((annotation, _)) => out.errors.push(Error {
                    at: member.at,
                    path: format!("metadata.{key}"),
                    message: format!("Kubernetes doesn't store it; write the annotation `{annotation}`"),
                }),
                None => kept.push(member.clone()),
            },
        }
    }
    kept
}

/// The members of `metadata` that the labels or annotations stand for.
fn read_map<'t>(map: Map, member: &Entry<'t>, pairs: &[Entry<'t>], out: &mut Normalised<'t>) -> Vec<Entry<'t>> {
    let text = |pair: &Entry<'_>| match scalar::scalar(&pair.value)? {
        Scalar::Text(text) => Some((pair.key.to_string(), text.to_owned())),
        Scalar::Null => Some((pair.key.to_string(), String::new())),
        _ => None,
    };
    let mut valid: BTreeMap<_, _> = pairs.iter().filter_map(text).collect();
    let mut warnings = metadata::retain_valid(map, &mut valid);
    let (mut plain, mut members) = (Vec::new(), Vec::new());
    for pair in pairs {
        let node = |text: &str| Rc::new(Node::scalar(pair.value.at, Content::Text(text.to_owned().into())));
        let annotated = ANNOTATED.iter().find(|(key, _)| map == Map::Annotations && pair.key == *key);
        let warning = warnings.remove(&*pair.key);
        let value = match (valid.get(&*pair.key), annotated) {
            (Some(list), Some((_, "tags"))) => {
                Some(Rc::new(Node::list(pair.at, metadata::tags(list).map(node).collect())))
            }
            (Some(text), _) => Some(node(text)),
            (None, _) if warning.is_some() => None,
            (None, None) if pair.key.contains('/') => {
                out.notes.push((
                    pair.at,
                    format!("{} has a prefix, so it is Kubernetes' and is left out", quote(&pair.key)),
                ));
                None
            }
            // It isn't text. The reader reports that, as Kubernetes does.
            (None, _) => Some(pair.value.clone()),
        };
        out.notes.extend(warning.map(|warning| (pair.at, warning)));
        match (value, annotated) {
            (Some(value), Some((_, name))) => members.push(Entry { key: Cow::Borrowed(name), at: pair.at, value }),
            (Some(value), None) => plain.push(Entry { value, ..pair.clone() }),
            (None, _) => {}
        }
    }
    members.push(with_members(member, plain));
    members
}

fn with_members<'t>(entry: &Entry<'t>, members: Vec<Entry<'t>>) -> Entry<'t> {
    Entry { value: Rc::new(Node::mapping(entry.value.at, members)), ..entry.clone() }
}
