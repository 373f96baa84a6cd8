//! The caller's own keys, by the names that they have given them: `get`, `describe` and `delete`.

use std::time::SystemTime;

use anyhow::Context;
use octelium_api::{
    Kind,
    compose::key::{scope_in_words, services_in_words},
    control::{
        GetOwnKeyRequest, ListOwnKeysRequest, ListPermissionsRequest, OwnKey, RevokeOwnKeyRequest, Snippet,
        list_permissions_request::Question, list_permissions_response::OwnView, own_key::State, permission::Answer,
    },
    manifest, name,
    user::{GetStatusRequest, get_status_response::user::spec::Type},
};
use serde_json::{Value, json};

use super::visible;
use crate::{
    columns::ago,
    exit::{self, Exit, Failures},
    listing::{Listing, Row, Verb, View},
    output::{self, plain},
    rpc::perhaps_done,
    session::Cluster,
    targets::{Targets, Words},
    time::{age, remaining},
};

const COLUMNS: [&str; 11] =
    ["Name", "Origin", "State", "Expires In", "Last Used", "Age", "Team", "Payer", "Rate Limit", "Stored As", "Scope"];

/// A person who has logged in, and what they may do to the cluster's Credentials.
pub struct Person {
    /// One for each question.
    pub answers: Vec<Answer>,
    has_own_view: bool,
}

impl Person {
    /// Each question is a verb with a Credential's name, or without. `None` for a program or a key, and if the cluster doesn't tell.
    ///
    /// It asks first, since each denial would be a record among the person's calls.
    pub(crate) async fn of(cluster: &mut Cluster, questions: &[(&str, &str)]) -> Option<Self> {
        let status = Box::pin(cluster.user(async |user| user.get_status(GetStatusRequest {}).await)).await.ok()?;
        if status.user?.spec?.r#type() != Type::Human || status.session?.status?.key.is_some() {
            return None;
        }

        let question = |(verb, name): &(&str, &str)| Question {
            verb: (*verb).to_owned(),
            kind: Kind::Credential.name().to_owned(),
            name: (*name).to_owned(),
        };
        let request = ListPermissionsRequest {
            questions: questions.iter().map(question).collect(),
            skip_latest: true,
            ..Default::default()
        };
        let asking = cluster.control(async |control| control.list_permissions(request.clone()).await);
        let response = Box::pin(asking).await.ok()?;
        Some(Self {
            answers: response.permissions.iter().map(|permission| permission.answer()).collect(),
            has_own_view: response.own_view() == OwnView::User,
        })
    }

    /// Whether every answer is no.
    pub fn is_ordinary(&self) -> bool {
        self.answers.iter().all(|answer| *answer == Answer::No)
    }

    /// Their keys, as far as the cluster shows them.
    pub(crate) async fn keys(&self, cluster: &mut Cluster) -> Vec<OwnKey> {
        if self.has_own_view { list(cluster).await.unwrap_or_default() } else { Vec::new() }
    }
}

async fn list(cluster: &mut Cluster) -> anyhow::Result<Vec<OwnKey>> {
    let listed = Box::pin(cluster.control(async |control| control.list_own_keys(ListOwnKeysRequest {}).await)).await?;
    if listed.is_truncated {
        output::warning(&format!("you have more than these {} keys", listed.keys.len()));
    }
    Ok(listed.keys)
}

/// The names on a command line that is about keys alone. There are none if it means all.
pub fn names(words: &Words, targets: &Targets) -> Option<Vec<String>> {
    if !words.means_keys() || targets.kinds() != [Kind::Credential] {
        return None;
    }
    Some(match targets {
        Targets::Kinds(_) => Vec::new(),
        Targets::Named(ids) => ids.iter().map(|(_, name)| name.clone()).collect(),
    })
}

/// Whose keys a command means.
pub enum Meant {
    /// The caller's.
    Own,
    /// The cluster's Credentials. A list of those leaves out these keys of the caller.
    Credentials(Vec<OwnKey>),
}

/// Who may do that to Credentials means those, unless only their own keys have these names.
///
/// # Errors
/// If `verb` is `delete`, and a name fits both.
pub(crate) async fn meant(cluster: &mut Cluster, verb: &str, names: &[String]) -> anyhow::Result<Meant> {
    let Some(person) = Person::of(cluster, &[("list", ""), (verb, "")]).await else {
        return Ok(Meant::Credentials(Vec::new()));
    };
    if person.is_ordinary() {
        return Ok(Meant::Own);
    }

    let lists_all = person.answers.first() == Some(&Answer::Yes);
    if names.is_empty() {
        return Ok(Meant::Credentials(if lists_all { Vec::new() } else { person.keys(cluster).await }));
    }

    let own = person.keys(cluster).await;
    let mut are_own = true;
    for name in names {
        let Some(key) = own.iter().find(|key| [&key.name, &key.credential, &key.uid].contains(&name)) else {
            are_own = false;
            continue;
        };
        let Some(uid) = Box::pin(credential_uid(cluster, verb, name)).await? else { continue };
        if verb == "delete" && uid != key.uid {
            let text = format!(
                "`{name}` is both your own key and another Credential: add --mine for yours, or write `delete credential {name}`"
            );
            return Err(exit::Error::new(Exit::Conflict, text).into());
        }
        are_own = false;
    }
    Ok(if are_own { Meant::Own } else { Meant::Credentials(Vec::new()) })
}

/// That of the Credential with this name, if the caller could do this to it.
async fn credential_uid(cluster: &mut Cluster, verb: &str, name: &str) -> anyhow::Result<Option<String>> {
    if name::violation(Kind::Credential, name).is_some() {
        return Ok(None);
    }
    if Person::of(cluster, &[(verb, name)]).await.is_some_and(|person| person.is_ordinary()) {
        return Ok(None);
    }
    Ok(visible(cluster, Kind::Credential, name).await?.map(|found| found.uid().to_owned()))
}

fn row(key: &OwnKey, now: SystemTime) -> Row {
    let state = match key.state() {
        State::Unset | State::Active => "active",
        State::Expired => "expired",
        State::NoToken => "no token",
        State::Locked => "locked",
        State::Disabled => "disabled",
    };
    let cells = vec![
        key.name.clone(),
        if key.is_personal { "personal" } else { "issued" }.to_owned(),
        state.to_owned(),
        remaining(key.expires_at.as_ref(), now),
        key.last_used_at.map_or_else(|| "never".to_owned(), |at| ago(at, now)),
        age(key.created_at.as_ref(), now),
        key.team.clone(),
        key.payer.clone(),
        key.rate_limit.clone(),
        if key.credential == key.name { String::new() } else { key.credential.clone() },
        key.access.as_ref().map(scope_in_words).unwrap_or_default(),
    ];
    Row { details: lines(&key.snippets), ..Row::new(&key.name, cells) }
}

/// Each below a comment that says what it is for.
pub fn lines<'a>(snippets: impl IntoIterator<Item = &'a Snippet>) -> String {
    let paragraph = |Snippet { service, title, hint, code, .. }: &Snippet| {
        let service = services_in_words(std::slice::from_ref(service));
        let heading = format!("# {title}, for {service}. {hint}");
        format!("\n{}\n{code}\n", heading.trim_end())
    };
    snippets.into_iter().map(paragraph).collect()
}

/// The keys in the format of `view`.
fn text(keys: &[OwnKey], is_one: bool, view: &View, verb: Verb) -> anyhow::Result<String> {
    let now = SystemTime::now();
    let document = match keys {
        [key] if is_one => manifest::message_to_json(key),
        all => json!({ "keys": all.iter().map(manifest::message_to_json).collect::<Value>() }),
    };
    let rows = keys.iter().map(|key| row(key, now)).collect();
    let empty = "You have no keys. `octeliumctl create key NAME --service SERVICE` makes one.\n";
    view.text(verb, Listing { columns: &COLUMNS, rows, document, empty })
}

/// Prints the caller's keys if the command means those, and else has `resources` print the Credentials.
///
/// # Errors
/// If a name fits none or several, or the server refuses.
pub(crate) async fn answer(
    cluster: &mut Cluster,
    names: &[String],
    is_mine: bool,
    view: &View,
    verb: Verb,
    resources: impl AsyncFnOnce(&mut Cluster) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let meant = if is_mine { Meant::Own } else { Box::pin(meant(cluster, "get", names)).await? };
    let Meant::Credentials(left_out) = meant else { return Box::pin(print(cluster, names, view, verb)).await };

    Box::pin(resources(cluster)).await?;
    // What scripts read stays a list of resources.
    if view.is_for_person() && !left_out.is_empty() {
        output::result(&format!("\nYour own keys:\n{}", text(&left_out, false, view, verb)?))?;
    }
    Ok(())
}

/// Prints those with these names, or else all.
async fn print(cluster: &mut Cluster, names: &[String], view: &View, verb: Verb) -> anyhow::Result<()> {
    let mut keys = if names.is_empty() { list(cluster).await? } else { Vec::new() };
    for name in names {
        keys.push(get(cluster, name).await?);
    }
    Ok(output::result(&text(&keys, names.len() == 1, view, verb)?)?)
}

async fn get(cluster: &mut Cluster, name: &str) -> anyhow::Result<OwnKey> {
    let request = GetOwnKeyRequest { name: name.to_owned() };
    Box::pin(cluster.control(async |control| control.get_own_key(request.clone()).await)).await
}

/// Revokes those with these names. One that fails doesn't stop the others.
///
/// # Errors
/// If any wasn't revoked.
pub(crate) async fn revoke(
    cluster: &mut Cluster,
    names: &[String],
    dry_run: bool,
    ignore_not_found: bool,
) -> anyhow::Result<()> {
    let mut failures = Failures::default();
    for name in names {
        let sentence = match dry_run {
            true => get(cluster, name).await.map(|key| format!("Key `{}` revoked (dry run)", key.name)),
            false => revoke_one(cluster, name).await,
        };
        match sentence {
            Ok(sentence) => output::result(&format!("{}\n", plain(&sentence)))?,
            Err(error) if ignore_not_found && exit::of(&error) == Exit::NotFound => {}
            Err(error) => failures.report(&perhaps_done(error)),
        }
    }
    let summary = format!("{} of {} not revoked", failures.len(), names.len());
    failures.finish(&summary)
}

async fn revoke_one(cluster: &mut Cluster, name: &str) -> anyhow::Result<String> {
    let request = RevokeOwnKeyRequest { name: name.to_owned() };
    let revoked = Box::pin(cluster.control(async |control| control.revoke_own_key(request.clone()).await)).await?;
    let key = revoked.key.context("the response lacks the key")?;
    if revoked.is_deleted {
        return Ok(format!("Key `{}` deleted", key.name));
    }

    let remedy = format!("for a new token, ask an administrator to run `octeliumctl rotate key {}`", key.credential);
    output::note(&format!("it stays listed, with its limits; {remedy}"));
    Ok(format!("Key `{}` revoked", key.name))
}
