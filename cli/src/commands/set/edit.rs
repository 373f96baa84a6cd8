//! The changes of a noun's fields: `--FLAG VALUE`, `FLAG=VALUE`, `FLAG+=ITEM`, `FLAG-=ITEM`, or a `FLAG` to unset.

use octelium_api::{
    Kind,
    manifest::assignment::{self, Assignment},
    name,
};
use octelium_nouns::{Draft, Field, Input, Noun, Outcome, Type};

use super::Verb;
use crate::{UsageError, commands::create::fields, session::Cluster};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operator {
    Replace,
    Add,
    Remove,
}

pub(super) struct Edit {
    pub field: &'static Field,
    pub operator: Operator,
    pub values: Vec<String>,
    /// The Users that were typed as addresses, each with that address, since an `allow` may hold either.
    addresses: Vec<(String, String)>,
}

/// The name or path in a word, its operator and its value.
pub(super) fn split(word: &str) -> (&str, Operator, Option<&str>) {
    let Some((left, value)) = word.split_once('=') else { return (word, Operator::Replace, None) };
    match (left.strip_suffix('+'), left.strip_suffix('-')) {
        (Some(name), _) => (name, Operator::Add, Some(value)),
        (_, Some(name)) => (name, Operator::Remove, Some(value)),
        _ => (left, Operator::Replace, Some(value)),
    }
}

/// Whether the resource, in protobuf form, can have something at this path.
pub(super) fn is_path(kind: Kind, resource: &[u8], path: &str) -> bool {
    Assignment::unset(kind, path).and_then(|unset| assignment::apply(kind, resource, &[unset])).is_ok()
}

impl Edit {
    pub fn of_flag(field: &'static Field, values: Vec<String>) -> Self {
        Self { field, operator: Operator::Replace, values, addresses: Vec::new() }
    }

    /// `None` if the word is a path.
    pub async fn of_word(cluster: &mut Cluster, noun: &Noun, verb: Verb, word: &str) -> anyhow::Result<Option<Self>> {
        let (name, operator, value) = split(word);
        let Some(field) = noun.field(name) else { return Ok(None) };
        let usage = |message: &str| anyhow::Error::from(UsageError(format!("{name}: {message}")));

        let typed: Vec<_> = match (verb, value) {
            (Verb::Unset, None) => Vec::new(),
            (Verb::Unset, Some(_)) => {
                return Err(usage(&format!("`unset` takes no value; `set` with `{name}-=ITEM` removes an item")));
            }
            (Verb::Set, None) => return Err(usage(&format!("expected `{name}=VALUE`"))),
            (_, Some("")) => return Err(usage("the value is empty; to remove a field, use `unset`")),
            // A member of `spec` may have a flag's name, and takes YAML.
            (_, Some(value)) if value.starts_with(['[', '{']) && is_path(noun.kind, &[], name) => return Ok(None),
            _ if operator != Operator::Replace && !field.is_list => return Err(usage("is not a list, so use `=`")),
            (_, Some(value)) if field.has_commas => {
                let items = value.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(value);
                items.split(',').map(|item| item.trim().to_owned()).collect()
            }
            (_, Some(value)) => vec![fields::parse(field, value).map_err(|message| usage(&message))?],
        };

        let values = fields::resolved(cluster, field, &typed).await?;
        let mut addresses = Vec::new();
        for address in typed.into_iter().filter(|text| operator == Operator::Remove && name::is_address(text)) {
            addresses.push((fields::resolved(cluster, field, std::slice::from_ref(&address)).await?.concat(), address));
        }
        Ok(Some(Self { field, operator, values, addresses }))
    }

    fn apply(&self, mut items: Vec<String>) -> Result<Vec<String>, UsageError> {
        let Self { field, values, addresses, .. } = self;
        let part =
            |item: &str| item.split('=').next().filter(|_| matches!(field.r#type, Type::Parts(_))).map(str::to_owned);
        // An item like `URL=95` is also removed by its name alone.
        let has_pairs = field.value_name.contains('=') || field.name == "upstream";
        let is_meant = |item: &String, value: &String| {
            item == value
                || has_pairs && item.strip_prefix(value.as_str()).is_some_and(|rest| rest.starts_with('='))
                || part(item).as_ref() == Some(value)
                || addresses.iter().any(|(user, address)| user == value && address.eq_ignore_ascii_case(item))
        };

        match self.operator {
            // A route may have callers and limits of its own, so naming one doesn't remove the others.
            Operator::Replace => {
                items.retain(|item| !values.is_empty() && values.iter().all(|value| part(value) != part(item)))
            }
            Operator::Add => {}
            Operator::Remove => {
                // A mistyped name must not look as if access had been taken away.
                if let Some(value) = values.iter().find(|value| !items.iter().any(|item| is_meant(item, value))) {
                    let has =
                        if items.is_empty() { "is empty".to_owned() } else { format!("has `{}`", items.join("`, `")) };
                    return Err(UsageError(format!("{}: has no item `{value}`; it {has}", field.name)));
                }
                items.retain(|item| !values.iter().any(|value| is_meant(item, value)));
                return Ok(items);
            }
        }
        items.extend_from_slice(values);
        Ok(items)
    }
}

/// All values that the edits name, whether they add or remove them.
pub(super) fn named(edits: &[Edit]) -> Input {
    let mut input = Input::default();
    for Edit { field, values, .. } in edits {
        let earlier = input.take(field.name).unwrap_or_default();
        input.set(field.name, [earlier.as_slice(), values.as_slice()].concat());
    }
    input
}

/// Writes the edits, and the uploads in `input`.
pub(super) fn write(draft: Draft, edits: &[Edit], mut input: Input) -> anyhow::Result<Outcome> {
    for edit in edits {
        let current = input.take(edit.field.name).or_else(|| draft.get(edit.field));
        input.set(edit.field.name, edit.apply(current.unwrap_or_default())?);
    }
    let outcome = draft.write(&input).map_err(fields::error)?;

    let is_removal =
        |field: &str| edits.iter().any(|edit| edit.field.name == field && edit.operator == Operator::Remove);
    match outcome.warnings.iter().find(|warning| warning.lifts_limit && is_removal(warning.field)) {
        Some(warning) => {
            let verb = if warning.field == "route" { "delete route" } else { "unset" };
            Err(UsageError(format!("{}: {}; if you mean that, use `{verb}`", warning.field, warning.message)).into())
        }
        None => Ok(outcome),
    }
}
