//! Usage and records know a personal key only by its stored name. This translates to and from the name that its owner gave it.

use std::collections::{BTreeSet, HashMap};

use octelium_api::{
    Kind, Object,
    compose::key::{PERSONAL_PREFIX, given_name},
    control::permission::Answer,
};

use super::{own::Person, visible};
use crate::{
    UsageError,
    exit::{self, Exit},
    names,
    session::Cluster,
};

/// Each key of somebody else takes a call.
const LOOKUPS_MAX: usize = 50;

/// The stored name of the caller's key that is called so. Any other text is returned as it is.
///
/// # Errors
/// If several are called so.
pub(crate) async fn stored(cluster: &mut Cluster, typed: &str) -> anyhow::Result<String> {
    if typed.is_empty() {
        return Ok(String::new());
    }
    let Some(person) = Person::of(cluster, &[("list", "")]).await else { return Ok(typed.to_owned()) };
    let own = person.keys(cluster).await;
    let called: Vec<_> = own.iter().filter(|key| key.name == typed).map(|key| key.credential.as_str()).collect();
    if called.is_empty() || own.iter().any(|key| key.credential == typed) {
        return Ok(typed.to_owned());
    }
    // An administrator means the cluster's key of that name.
    if person.answers == [Answer::Yes] && visible(cluster, Kind::Credential, typed).await.is_ok_and(|it| it.is_some()) {
        return Ok(typed.to_owned());
    }

    match called.as_slice() {
        [one] => Ok((*one).to_owned()),
        all => Err(UsageError(format!("--key: you have several `{typed}`; name one of `{}`", all.join("`, `"))).into()),
    }
}

/// What a table shows in place of those of the stored names that are personal keys', as far as the caller may read them.
pub(crate) async fn titles(cluster: &mut Cluster, stored: Vec<&str>) -> HashMap<String, String> {
    let mut wanted: BTreeSet<_> = stored.into_iter().filter(|name| name.starts_with(PERSONAL_PREFIX)).collect();
    let mut titles = HashMap::new();
    if wanted.is_empty() {
        return titles;
    }

    let person = Person::of(cluster, &[("list", "")]).await;
    if let Some(person) = &person {
        for key in person.keys(cluster).await.into_iter().filter(|key| key.is_personal) {
            wanted.remove(key.credential.as_str());
            titles.insert(key.credential, key.name);
        }
    }
    if person.is_some_and(|person| person.answers != [Answer::Yes]) {
        return titles;
    }

    for name in wanted.into_iter().take(LOOKUPS_MAX) {
        let key = match Box::pin(names::get(cluster, Kind::Credential, name)).await {
            Ok(Object::Credential(key)) => key,
            Err(error) if exit::of(&error) == Exit::NotFound => continue,
            _ => break,
        };
        if let Some((given, spec)) = given_name(&key).zip(key.spec.as_ref()) {
            titles.insert(name.to_owned(), format!("{name} ({}: {given})", spec.user));
        }
    }
    titles
}
