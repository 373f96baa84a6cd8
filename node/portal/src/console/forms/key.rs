//! Creates and rotates API keys.

pub mod models;
pub mod scope;

use octelium_api::{
    Kind, Object,
    core::{Credential, Service, credential::spec::Type, service::spec::Mode},
    portable,
    scope::Lists,
};
use octelium_nouns::{Draft, KEY};
use tonic::Code;

use self::models::Models;
use super::{
    access, budget,
    done::{Done, Product},
    field::Field,
    guided::Guided,
    host,
    page::{DAY, Form, Step},
    picker::Source,
    place::Place,
    token,
};
use crate::{
    console::{Console, Outcome, api::Failure, apply, url},
    words,
};

const LIVES: [(&str, &str); 4] = [("7", "In 7 days"), ("30", "In 30 days"), ("90", "In 90 days"), ("365", "In a year")];
/// With less time left, a rotation proposes a new expiry.
const LEFT_SECONDS_MIN: i64 = 14 * DAY;

pub(crate) async fn create(console: &Console) -> Outcome {
    let known = console.user_name(console.parameter("user")).await?;
    let service = console.parameter("service");
    let place = Place::of(console, Kind::Credential, if known.is_empty() { &service } else { &known }).await?;
    let (served, groups) = tokio::join!(Models::read(console, &place.team), access::groups(console, &place));
    let lead = match known.is_empty() {
        true => "A key lets a program call the models or Services that you choose.",
        false => "The key can do what its holder may. Models and Services only narrow that.",
    };
    let mut form = Form::new(console, "Create a key", "Create the key", lead).at(&place);
    let name = place.name(&form.add(place.name_field("Name of the key", "nightly-report")));

    let hint = "A person or program that exists, whose access the key only narrows. By default, a new program with the key's name.";
    let field = Field::text("user", "Person or program").value(&known).hint(hint).rare_if(known.is_empty());
    let mut field = field.picks(console, &[Source::Resources(Kind::User)]).await;
    field.choices.retain(|user| place.has(&user.value));
    let user = place.name(&form.add(field));
    let user = form.user_name("user", user).await;
    let mut guided = Guided::new(&KEY);
    guided.set("user", "user", [&user]);
    let field = access::groups_field("Groups of a new program").rare();
    let chosen = if known.is_empty() { access::add_groups(&mut form, &groups, field) } else { Vec::new() };
    guided.set("group", "groups", &chosen);

    let [services, models] = [service, console.parameter("model")].map(|given| access::list(&given));
    let proposed = Lists { services: &services, models: &models, tools: &[] };
    let mut limits = scope::add_lists(&mut form, &place.team, &served, proposed).await;
    let days = form.add(Field::select("days", "Expires", LIVES).value("90"));
    guided.set("expire-in", "days", console.field("expire-at").is_empty().then(|| format!("{days}d")));
    let field = Field::text("total", "Budget in US dollars").hint("What the key may spend on models in each period.");
    let total = form.add_dollars(field);
    guided.set("budget", "total", budget::amount(&total, &form.add(budget::period())));

    if !place.is_team() {
        let field = Field::text("payer", "Paying Group").suggest(groups.iter().map(Object::name)).rare();
        let field = field.searches(&[Source::Resources(Kind::Group)]);
        guided.ask(&mut form, "payer", field.hint("Which of its holder's Groups pays for its calls to models."));
    }
    if !place.is_team() && !place.all.teams.is_empty() {
        let field = Field::text("only-team", "Only for the team").suggest(place.all.teams.iter().map(String::as_str));
        let hint = "One of its holder's teams. The key reaches only what that team does, and the team pays.";
        guided.ask(&mut form, "team", field.hint(hint).rare());
    }
    limits.may_administer = scope::add_roles(&mut form, false);
    let has_lists = !Lists::from(&limits).is_empty();

    if user.is_empty() {
        if limits.services.is_empty() && !limits.tools.is_empty() {
            form.refuse("services", "choose the Services that have these tools");
        } else if limits.services.is_empty() {
            limits.services = served.services(&mut form, &limits.models);
        }
        let has_access = has_lists || !chosen.is_empty() || !console.field("policy").is_empty();
        if form.is_sent() && !has_access && !team_has_access(console, &place).await? {
            form.refuse("models", "choose a model or a Service, or else the key can call nothing");
        }
    } else if !chosen.is_empty() {
        form.refuse("groups", "somebody who exists keeps their Groups, so choose none");
    }
    models::check(&mut form, "models", &limits.models, &limits.services).await;

    if has_lists || console.logins.edition().keys_administer_by_scope() {
        scope::fill(&mut guided, &limits);
    } else {
        // Nodes that don't know scopes take this too.
        guided.set("without-roles", "roles", (!limits.may_administer).then_some(true));
    }
    guided.omit(&["model", "service", "tool", "administer", "without-roles", "payer", "team"]);
    guided.advice = "under More options, give the key a holder or Group that may call it";
    let paths = &[("spec.grants", "services"), ("expiresAt", "days"), ("", "name")];
    guided.create(&mut form, Draft::new(&KEY, &name), paths).await;
    let applied = match form.submit().await? {
        Step::Show(page) => return Ok(page),
        Step::Applied(applied) => applied,
    };
    let (key, token) = token::first(console, &applied).await?;
    let key = Credential::try_from(key).unwrap_or_default();
    let end = key.spec.as_ref().and_then(|spec| spec.expires_at);
    let user = if user.is_empty() { &name } else { &user };
    let sentence = format!(
        "the key `{name}` acts as `{user}`, and expires {}. {}",
        words::when(end.map(|at| at.seconds), console.now_unix()),
        scope::describe(console, &key)
    );
    Ok(shown(&name, token).show(&form, "New key", &sentence))
}

/// Whether being in this place may let a program call something.
async fn team_has_access(console: &Console, place: &Place) -> Result<bool, Failure> {
    let Some(team) = place.settings(console).await? else { return Ok(false) };
    let services = host::list(console, &place.team, Mode::Unset, "").await;
    let admits = |service: &Object| {
        let Object::Service(Service { spec: Some(spec), .. }) = service else { return false };
        spec.allow.as_ref().is_none_or(|allow| allow.logged_in || allow.teams.contains(&place.team))
    };
    Ok(!team.shared_services.is_empty() || services.iter().any(admits))
}

pub(crate) async fn rotate(console: &Console) -> Outcome {
    let name = console.parameter("name");
    let stored = console.get(Kind::Credential, &name).await?;
    if !console.may_write("update", Kind::Credential, &name).await {
        return Err(Failure::new(Code::PermissionDenied, format!("you may not rotate the key `{name}`")));
    }
    let Credential { spec, status, .. } = Credential::try_from(stored.clone()).unwrap_or_default();
    let (spec, rotations) = (spec.unwrap_or_default(), status.unwrap_or_default().total_rotations.to_string());
    if spec.r#type() != Type::ApiKey {
        return Err(Failure::new(Code::InvalidArgument, format!("`{name}` isn't an API key")));
    }
    let lead = format!("`{name}` gets a new secret value. It still acts as `{}`, and keeps its budget.", spec.user);
    let mut form = Form::new(console, "Rotate a key", "Rotate the key", &lead);
    let overlaps = [("", "At once"), ("1h", "In an hour"), ("24h", "In a day"), ("7d", "In 7 days")];
    let field = Field::select("overlap", "The old key stops working", overlaps);
    let overlap = form.add(field.hint("Leave time to deploy the new one, unless the old one has leaked."));
    let unchanged = format!("As before ({})", words::when(spec.expires_at.map(|at| at.seconds), console.now_unix()));
    let field = Field::select("days", "The new key expires", [("", unchanged.as_str())].into_iter().chain(LIVES));
    let ends_soon = spec.expires_at.is_some_and(|at| at.seconds - console.now_unix() < LEFT_SECONDS_MIN);
    let days = form.add(if ends_soon { field.value("90") } else { field });
    let version = form.add(Field::hidden("version", &apply::version(&stored)));
    let seen = form.add(Field::hidden("rotations", &rotations));
    // With another count, this form has acted already, or is about to be refused.
    if let Object::Credential(mut wanted) = portable::object(&stored)
        && !days.is_empty()
        && seen == rotations
    {
        wanted.spec.get_or_insert_default().expires_at = Some(form.in_days(&days));
        form.update(&stored, wanted.into(), &version, &[("expiresAt", "days")]);
    } else {
        form.mention(stored.clone());
    }
    if let Step::Show(page) = form.submit().await? {
        return Ok(page);
    }
    let token = match token::generate(console, &stored, &seen, &overlap).await {
        Ok(token) => token,
        Err(failure) if failure.code == Code::Aborted => {
            let message = "the key has been rotated since you opened this form, so nothing was changed";
            return form.refused(Failure::new(Code::Aborted, message).into());
        }
        Err(failure) => return form.refused(failure.into()),
    };
    // A repetition doesn't change the overlap, so the stored one counts.
    let now = console.find(Kind::Credential, &name).await.and_then(|key| Credential::try_from(key).ok());
    let sentence = match now.and_then(|key| key.status?.replaced_token_expires_at) {
        Some(end) => format!(
            "`{name}` is rotated, and the old key stops working {}",
            words::when(Some(end.seconds), console.now_unix())
        ),
        None => format!("`{name}` is rotated, and the old key has stopped working"),
    };
    Ok(shown(&name, token).show(&form, "New key", &sentence))
}

fn shown(name: &str, token: String) -> Done {
    let hint = "You won't see it again. Give it to an SDK as its API key, or send it in the header `Authorization: Bearer KEY`.";
    Done {
        product: Product::new("Copy the key now", token, hint),
        next: vec![("Show this key", url("/console/key", &[("name", name)])), ("All keys", "/console/keys".to_owned())],
        ..Done::default()
    }
}
