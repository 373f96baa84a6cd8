//! Invites a new person, or with the parameter `user` one who exists.

use octelium_api::{
    Kind, Object,
    core::{ClusterConfig, ListCredentialOptions, credential::spec::Type},
    login,
    meta::{CommonListOptions, DeleteOptions, ObjectReference},
    portable,
    role::Role,
    team::Team,
};
use octelium_nouns::{Draft, USER, Write};
use octelium_tokens::browser::derive;
use serde_json::json;
use tonic::Code;

use super::{
    access,
    done::{Done, Product},
    field::{Control, Field},
    guided::Guided,
    page::{Form, Step},
    place::Place,
    role,
    team::{ROLES_HINT, give},
    token,
};
use crate::{
    console::{
        Console, Outcome,
        api::{self, Failure},
        apply, url,
    },
    words,
};

const NAMESPACES_MAX: u32 = 200;

pub(crate) async fn answer(console: &Console) -> Outcome {
    let known = console.user_name(console.parameter("user")).await?;
    let mut place = Place::of(console, Kind::Credential, &known).await?;
    // An administrator can give one of the cluster's people a role in the team instead.
    if place.all.outside_teams
        && known.is_empty()
        && place.settings(console).await?.is_some_and(|team| !team.allow_people)
    {
        console.note(
            "",
            &format!("team `{}` has no people of its own, but you can give the person a role in it", place.team),
        );
        place.team.clear();
    }
    check_possible(console, &place, &known).await?;
    let (mut form, user) = if known.is_empty() {
        new_person(console, &place).await
    } else {
        let lead = format!("The link lets `{known}` register another passkey, and replaces earlier invitations.");
        (Form::new(console, "Invite a person again", "Invite", &lead), known)
    };
    let days =
        form.add(Field::select("days", "The link works for", [("1", "1 day"), ("3", "3 days"), ("7", "7 days")]));
    // Sent again, the form must make the same changes.
    if !console.logins.has_passkey_login() || !console.field("passkeys").is_empty() {
        add_passkey_login(&mut form).await?;
    }
    let end = form.in_days(&days);
    let mark: String = derive("invitation", console.field("request").as_bytes())
        .chars()
        .filter(char::is_ascii_alphanumeric)
        .take(6)
        .collect();
    let invitation = json!({
        "metadata": { "name": place.derived(&user, &format!("invite-{}", mark.to_ascii_lowercase())) },
        "spec": { "type": "INVITATION", "user": user, "expiresAt": end.to_string() },
    });
    let paths = &[("expiresAt", "days"), ("", "name")];
    let wanted = form.read(Kind::Credential, &invitation, paths);
    form.write(Write { stored: None, wanted }, paths);
    let applied = match form.submit().await? {
        Step::Show(page) => return Ok(page),
        Step::Applied(applied) => applied,
    };
    let (invitation, token) = token::first(console, &applied).await?;
    revoke_earlier(console, &user, &invitation).await;

    let hint = format!(
        "Send it privately, since whoever opens it first creates a passkey and becomes `{user}`. It expires {}, and you won't see it again.",
        words::when(Some(end.seconds), console.now_unix())
    );
    let done = Done {
        product: Product::new("Copy the link now", format!("{}/invite#{token}", console.surroundings.origin), &hint),
        next: vec![
            ("Set a budget", url("/console/budget", &[("user", &user)])),
            ("Create a key", url("/console/new-key", &[("user", &user)])),
            ("Invite another person", url("/console/invite", &[("team", &place.team)])),
        ],
        ..Done::default()
    };
    Ok(done.show(&form, "Invitation", &format!("the invitation for `{user}` is ready")))
}

/// Refuses early what would give a link that doesn't work.
async fn check_possible(console: &Console, place: &Place, user: &str) -> Result<(), Failure> {
    let stored = if user.is_empty() { None } else { Some(console.get(Kind::User, user).await?) };
    let problem = if !console.logins.has_passkey_login() && !console.may_write("update", Kind::ClusterConfig, "").await
    {
        "invitations need log-in by passkey: an administrator can run `octeliumctl set clusterconfig spec.authenticator.enablePasskeyLogin=true`".to_owned()
    } else if place.settings(console).await?.is_some_and(|team| !team.allow_people) {
        format!(
            "team `{}` has no people of its own: an administrator can set `spec.team.allowPeople` in its Namespace",
            place.team
        )
    } else if let Some(Object::User(stored)) = &stored
        && let Some(link) = login::links(stored).first()
    {
        format!("`{user}` logs in through `{}`, and needs no invitation", login::provider_of(link))
    } else {
        return Ok(());
    };
    Err(Failure::new(Code::FailedPrecondition, problem))
}

/// Adds the field `passkeys`, and the change of the ClusterConfig without which no invitation works.
async fn add_passkey_login(form: &mut Form<'_>) -> Result<(), Failure> {
    let stored = form.console.get(Kind::ClusterConfig, "").await?;
    let field = Field::new(Control::Checkboxes, "passkeys", "Passkeys").choices([("yes", "Turn on log-in by passkey")]);
    if form
        .add_boxes(field.hint("It is off for this cluster. This sets `enablePasskeyLogin` in the ClusterConfig."))
        .is_empty()
    {
        form.refuse("passkeys", "invitations need this");
    }
    let version = form.add(Field::hidden("version", &apply::version(&stored)));
    let mut wanted = ClusterConfig::try_from(portable::object(&stored)).unwrap_or_default();
    wanted.spec.get_or_insert_default().authenticator.get_or_insert_default().enable_passkey_login = true;
    form.update(&stored, wanted.into(), &version, &[("spec", "passkeys")]);
    Ok(())
}

/// A form that creates a User, and that User's name.
async fn new_person<'c>(console: &'c Console, place: &Place) -> (Form<'c>, String) {
    let lead = match place.is_team() {
        true => {
            "You get a link with which the person creates a passkey and logs in. They can use the team's Services and those shared with it."
        }
        false => "You get a link with which the person creates a passkey and logs in.",
    };
    let mut form = Form::new(console, "Invite a person", "Invite", lead).at(place);
    let name = place.name(&form.add(place.name_field("Name", "ann-lee")));
    let mut guided = Guided::new(&USER);
    if !place.is_team() {
        let field = Field::text("email", "Email address").hint("It identifies the person. No email is sent.");
        guided.ask(&mut form, "email", field);
    }
    let groups = access::add_groups(&mut form, &access::groups(console, place).await, access::groups_field("Groups"));
    guided.set("group", "groups", groups);
    if !place.is_team() && role::is_offered(console).await {
        let chosen = form.add(role::menu("rights", Role::name).rare());
        guided.set("role", "rights", [chosen]);
    }
    guided.omit(&["type", "email", "role"]);
    guided.create(&mut form, Draft::new(&USER, &name), &[("", "name")]).await;
    if !place.is_team() && !place.all.teams.is_empty() && console.may_write("update", Kind::Namespace, "").await {
        add_role(&mut form, &name).await;
    }
    (form, name)
}

/// Adds the field `role`, and the change of the Namespace that gives it.
async fn add_role(form: &mut Form<'_>, user: &str) {
    let mut teams = form.console.first(Kind::Namespace, NAMESPACES_MAX).await;
    teams.retain(|namespace| Team::of(namespace).is_some());
    let roles = teams.iter().map(Object::name).flat_map(|team| {
        [
            (format!("members/{team}"), format!("Member of {team}")),
            (format!("owners/{team}"), format!("Owner of {team}")),
            (format!("viewers/{team}"), format!("Viewer of {team}")),
        ]
    });
    let field = Field::select("role", "Role in a team", [(String::new(), "None".to_owned())].into_iter().chain(roles));
    let chosen = form.add(field.hint(ROLES_HINT));
    for stored in &teams {
        let version = form.add_version(stored);
        if let Some((role, _)) = chosen.split_once('/').filter(|(_, team)| *team == stored.name())
            && let Object::Namespace(mut wanted) = portable::object(stored)
        {
            let team = wanted.spec.get_or_insert_default().team.get_or_insert_default();
            give(team, role, Vec::new(), vec![user.to_owned()]);
            form.update(stored, wanted.into(), &version, &[("spec.team", "role")]);
        }
    }
}

/// Only older ones, so that two invitations at the same time don't revoke each other.
async fn revoke_earlier(console: &Console, user: &str, invitation: &Object) {
    let age = |object: &Object| object.metadata().and_then(|it| it.created_at).map(|at| (at.seconds, at.nanos));
    let request = ListCredentialOptions {
        common: Some(CommonListOptions { items_per_page: 1000, ..Default::default() }),
        user_ref: Some(ObjectReference { name: user.to_owned(), ..Default::default() }),
        ..Default::default()
    };
    let Some(list) = console.read(api::LIST_CREDENTIAL, request).await else {
        return console.note("warn", "earlier invitations couldn't be looked for, and still work");
    };
    for other in list.items {
        let is_invitation = other.spec.as_ref().is_some_and(|spec| spec.r#type() == Type::Invitation);
        let other = Object::from(other);
        let request = DeleteOptions { name: other.name().to_owned(), ..Default::default() };
        if is_invitation
            && age(&other) < age(invitation)
            && let Err(failure) = console.call(api::DELETE_CREDENTIAL, request).await
            && failure.code != Code::NotFound
        {
            console
                .note("warn", &format!("the earlier invitation `{}` still works: {}", other.name(), failure.message));
        }
    }
}
