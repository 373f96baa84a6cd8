//! The fields of a key's scope, and the form that changes it.

use octelium_api::{
    Kind, Object,
    compose::key,
    core::{
        Credential,
        credential::spec::{Scope, Type},
    },
    long_form, name, portable, scope,
    team::Team,
};
use octelium_nouns::{Draft, KEY};
use tonic::Code;

use super::models::Models;
use crate::console::{
    Console, Outcome,
    api::Failure,
    forms::{
        done::Done,
        field::{Control, Field},
        guided::Guided,
        page::{Form, Step},
        picker::Source,
    },
    url,
};

const SERVICES_MAX: u32 = 200;

/// Adds the fields of the three lists. `team` is empty for a key of the cluster.
pub(super) async fn add_lists(form: &mut Form<'_>, team: &str, served: &Models, current: scope::Lists<'_>) -> Scope {
    let field = Field::text("models", "Models")
        .conditional()
        .hint("With none, all models of its Services. A name may end with `*`.");
    let models = form.add_list(served.offer(field), current.models);

    let short = |service: &String| service.strip_suffix(".default").unwrap_or(service).to_owned();
    let offered = offered(form.console, team).await.iter().map(short).collect();
    let field = Field::text("services", "Services").conditional().searches(&[Source::Resources(Kind::Service)]);
    let chosen = form.add_choice(field, offered, &Vec::from_iter(current.services.iter().map(short)));

    let field = Field::text("tools", "Only these MCP tools").hint("A name may end with `*`.").rare();
    Scope {
        services: chosen.iter().map(|service| name::canonical_service(service)).collect(),
        models,
        tools: form.add_list(field, current.tools),
        may_administer: false,
    }
}

/// The names of the Services at which a key could work.
async fn offered(console: &Console, team: &str) -> Vec<String> {
    let takes_keys = |object: &&Object| {
        let is_public = matches!(object, Object::Service(it) if it.spec.as_ref().is_some_and(long_form::is_public));
        let (_, namespace) = name::split_service(object.name());
        is_public && namespace != name::API_NAMESPACE && (team.is_empty() || namespace == team)
    };
    let services = console.first(Kind::Service, SERVICES_MAX).await;
    let mut names = services.iter().filter(takes_keys).map(|it| it.name().to_owned()).collect();

    if !team.is_empty()
        && let Some(namespace) = console.find(Kind::Namespace, team).await
    {
        let shares = Team::of(&namespace).into_iter().flat_map(|team| &team.spec.shared_services);
        key::add(&mut names, shares.map(|share| name::canonical_service(&share.name)));
    }
    names
}

/// Adds the field `roles`, and returns whether the key may administer.
pub(super) fn add_roles(form: &mut Form<'_>, current: bool) -> bool {
    let choices = [("none", "Nothing"), ("all", "Whatever its holder may")];
    let field = Field::select("roles", "What it may administer", choices).value(if current { "all" } else { "none" });
    form.add(field.hint("A key that only calls Services and models needs nothing.").rare_if(!current)) == "all"
}

/// Gives the key exactly this scope.
pub(super) fn fill(guided: &mut Guided, scope: &Scope) {
    guided.replace("model", "models", &scope.models);
    guided.replace("service", "services", &scope.services);
    guided.replace("tool", "tools", &scope.tools);
    guided.replace("administer", "roles", scope.may_administer.then_some(true));
}

/// Those of these Services that the visitor may read. A form that isn't sent needs none.
pub(super) async fn services(form: &Form<'_>, names: &[String]) -> Vec<Object> {
    let mut found = Vec::new();
    if form.is_sent() {
        for name in &names[..names.len().min(2 * scope::NAMES_MAX)] {
            found.extend(form.console.find(Kind::Service, name).await);
        }
    }
    found
}

/// Says what limits the key, and what admits it.
pub(super) fn describe(console: &Console, key: &Credential) -> String {
    let known = key::access(key, console.logins.edition()).zip(key.spec.as_ref());
    let sentences = known.map(|(access, spec)| key::sentences(&access, &spec.user)).unwrap_or_default();
    let capitalized = |mut sentence: String| {
        sentence[..1].make_ascii_uppercase();
        sentence + "."
    };
    Vec::from_iter(sentences.into_iter().map(capitalized)).join(" ")
}

pub(crate) async fn change(console: &Console) -> Outcome {
    let name = console.parameter("name");
    let stored = console.get_to_update(Kind::Credential, &name).await?;
    let current = Credential::try_from(stored.clone()).unwrap_or_default();
    let Some(written) = current.spec.as_ref().filter(|spec| spec.r#type() == Type::ApiKey) else {
        return Err(Failure::new(Code::InvalidArgument, format!("`{name}` isn't an API key")));
    };
    let edition = console.logins.edition();
    let has_own_user = written.user == name && scope::is_own_user(&name, &console.get(Kind::User, &name).await?);
    let before = key::normalized(written, edition, has_own_user);
    let old = key::lists(&before);

    let lead = format!("`{name}` keeps its secret value. {}", describe(console, &current));
    let (mut form, version) = Form::editing(console, "Change a key's scope", &lead, &stored);
    let team = name::suffix(&name).unwrap_or(&before.team);
    let mut new = add_lists(&mut form, team, &Models::read(console, team).await, old).await;
    new.may_administer = add_roles(&mut form, scope::may_administer(&before, edition));

    let lists = [
        ("services", old.services, &new.services),
        ("models", old.models, &new.models),
        ("tools", old.tools, &new.tools),
    ];
    for (list, ..) in lists.into_iter().filter(|(_, old, new)| !old.is_empty() && new.is_empty()) {
        let at = format!("all-{list}");
        let field = Field::new(Control::Checkboxes, &at, &format!("The list of {list} is empty"));
        if form.add_boxes(field.choices([("yes", format!("Allow all {list}"))])).is_empty() {
            form.refuse(list, &format!("an empty list allows all {list}; name one, or confirm that below"));
        }
    }

    let mut guided = Guided::new(&KEY);
    fill(&mut guided, &new);
    let outcome = Box::pin(guided.outcome(&mut form, Draft::open(&KEY, &stored))).await;
    let wanted = outcome.as_ref().map_or_else(|| portable::object(&stored), |outcome| outcome.own().clone());
    // This form has its own boxes that confirm an emptied list.
    let warnings = outcome.unwrap_or_default().warnings;

    let sentence = describe(console, &Credential::try_from(wanted.clone()).unwrap_or_default());
    form.update(&stored, wanted, &version, &[("grants", "services")]);
    if let Step::Show(page) = form.submit().await? {
        return Ok(page);
    }
    warnings.into_iter().for_each(|warning| console.warn(warning.message));
    let next = vec![("Show this key", url("/console/key", &[("name", &name)]))];
    Ok(Done { next, ..Done::default() }.show(&form, "Scope changed", &sentence))
}
