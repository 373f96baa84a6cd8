//! The page of a key, or of another Credential.

use octelium_api::{
    Kind, Object,
    compose::key::{access, given_name, is_imported, scope_in_words},
    core::credential::spec::Type,
    name,
};

use super::{Link, new_name};
use crate::console::{Console, Outcome, api, people::rows::Row, text::cut};

pub(crate) async fn show(console: &Console) -> Outcome {
    let (name, key, mut profile) = super::open(console, Kind::Credential, "key").await?;
    if let Some(Object::Credential(key)) = key {
        let (spec, metadata) = (key.spec.clone().unwrap_or_default(), key.metadata.clone().unwrap_or_default());
        let edition = console.logins.edition();
        let access = access(&key, edition);
        let origin = is_imported(&key).then(|| Link::plain("Imported from another gateway. It administers nothing."));
        let given = given_name(&key).map(Link::plain);
        let Row { cells: [kind, used, expires], state, .. } = Row::key(key, edition, console.now_unix());
        profile.state = Some(state);
        profile.fact("Personal name", given);
        profile.fact("Type", [Link::plain(&kind)]);
        profile.fact("Origin", origin);
        profile.fact("Description", [Link::plain(&cut(&metadata.description, 2000))]);
        profile.fact("Owner", [Link::named("/console/person", &spec.user)]);
        profile.fact("Team", name::suffix(&name).map(|team| Link::named("/console/team", team)));
        if let Some(access) = access {
            profile.fact("Scope", [Link::plain(&scope_in_words(&access))]);
            profile.fact("Granted", access.grants.iter().map(|service| Link::named("/console/services", service)));
        }
        profile.fact("Payer", [Link::plain(&spec.payer)]);
        profile.fact("Used", [Link::plain(&used)]);
        profile.fact("Expires", [Link::plain(&expires)]);
        profile.link(console, "Recent calls", "/console/traffic", &[("key", &name)]);
        profile.link(console, "Changes", "/console/changes", &[("kind", "Credential"), ("name", &name)]);

        let (new, update) = (new_name(&name), ("update", Kind::Credential, name.as_str()));
        let mut buttons = Vec::new();
        if spec.r#type() == Type::ApiKey {
            buttons.push((update, Link::new("Rotate", "/console/rotate-key", &[("name", &name)])));
        }
        let budget = Link::new("Set a budget", "/console/budget", &[("key", &name)]);
        buttons.push((("create", Kind::Budget, new.as_str()), budget));
        buttons
            .insert(0, (update, Link::new("Edit", "/console/people/edit", &[("kind", "Credential"), ("name", &name)])));
        if !metadata.is_system && console.may(api::DELETE_CREDENTIAL).await {
            let revoke = Link::new("Revoke", "/console/keys", &[("action", "revoke"), ("name", &name)]);
            buttons.push((("delete", Kind::Credential, name.as_str()), revoke));
        }
        profile.offer(console, buttons).await;
    }
    Ok(console.page_every(0, &name, &profile))
}
