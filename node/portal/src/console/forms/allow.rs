//! Changes who may use a Service, or one of its routes, providers, models or MCP servers.

use octelium_api::{
    Kind, Object, allow,
    core::{
        Service, condition,
        policy::spec::{Rule, rule::Effect},
        service::{
            Spec,
            spec::{Allow, Mode, config::Type},
        },
    },
    llm::providers,
    long_form, mcp, portable,
};
use octelium_nouns::{Draft, SERVICE};
use octelium_tokens::browser::derive;
use prost::Message;
use tonic::Code;

use super::{
    access::{self, EVERYONE, EVERYONE_LABEL},
    done::Done,
    field::{Control, Field},
    guided::Guided,
    page::{Form, Paths, Step},
    place::Link,
};
use crate::{
    console::{Console, Outcome, api::Failure, services::rules::outline, text, url},
    words,
};

/// Of parts, and of rules.
const OFFERED_MAX: usize = 200;
const LOGGED_IN: &str = "logged-in";
const PATHS: Paths = &[("allow.groups", "groups"), ("allow.users", "users"), ("allow.teams", "teams")];

/// The page at `?name=`, with `part` for a part of the Service.
pub(crate) async fn answer(console: &Console) -> Outcome {
    let stored = console.get_to_update(Kind::Service, &console.parameter("name")).await?;
    let mut wanted = Service::try_from(portable::object(&stored)).unwrap_or_default();
    let (name, part, spec) = (stored.name(), console.parameter("part"), wanted.spec.get_or_insert_default());
    let short = words::service(name);
    let is_bounded = spec.allow.is_some() && console.logins.edition().allow_bounds_policies();
    let lead = match part.is_empty() {
        true if is_bounded => format!(
            "Only these may use `{short}`, besides teams that it is shared with and keys that were created for it. A route, provider, model or server can have its own list."
        ),
        true => format!(
            "These may use `{short}`, besides teams that it is shared with and those whom a Policy allows. A route, provider, model or server can have its own list."
        ),
        false => {
            format!("If you list callers here, all others are refused, even if they may use the rest of `{short}`.")
        }
    };
    let (form, version) = Form::editing(console, "Who may use it", &lead, &stored);
    let mut form = form.among("For a route, provider, model or server", links(name, spec, &part));
    let mut guided = Guided::new(&SERVICE);
    if part.is_empty() {
        let current = spec.allow.clone().unwrap_or_default();
        let allow = add_lists(&mut form, &current).await;
        add_everyone(&mut form, &mut guided, &stored, &current, &allow);
        if spec.allow.is_some() || allow != Allow::default() {
            spec.allow = Some(allow);
        }
        add_rules(&mut form, spec, is_bounded);
    } else {
        let current = parts(spec).into_iter().find(|(label, _)| *label == part).map(|(_, allow)| allow.clone());
        let current = current.ok_or_else(|| {
            Failure::new(Code::NotFound, format!("`{short}` has no such route, provider, model or server"))
        })?;
        let field = Field::select("callers", &part, [("", "Whoever may use the Service"), ("listed", "Only these")]);
        let is_listed = !form.add(field.value(if current.is_some() { "listed" } else { "" })).is_empty();
        let mut allow = add_lists(&mut form, &current.clone().unwrap_or_default()).await;
        allow.logged_in = !form.add_boxes(everyone_field(LOGGED_IN, allow.logged_in)).is_empty();
        if !is_listed && current.is_none() && allow != Allow::default() {
            form.refuse("callers", "the list that you have entered applies only with “Only these”");
        }
        set(spec, &part, is_listed.then_some(&allow));
    }
    if spec.is_anonymous {
        console.warn(format!("`{short}` has `isAnonymous`, so it also serves callers who haven't logged in"));
    }
    let open = Vec::from_iter(long_form::routes::anonymous(spec).map(|route| route.path.as_str())).join("`, `");
    if !open.is_empty() {
        console.note("", &format!("anybody may call `{open}` without a log-in"));
    }
    if !stored.attached_policies().is_empty() && part.is_empty() && !is_bounded {
        console.note("", &format!("its Policies may admit others: `{}`", stored.attached_policies().join("`, `")));
    }
    guided.update(&mut form, Draft::open(&SERVICE, &wanted.into()), &stored, &version, PATHS).await;
    if let Step::Show(page) = form.submit().await? {
        return Ok(page);
    }
    let mut next =
        vec![("Show the Service", url("/console/services", &[("name", name)])), ("Change it again", console.link(&[]))];
    if console.surroundings.has("/console/access") {
        next.push(("Review who has access", url("/console/access", &[("service", name)])));
    }
    Ok(Done { next, ..Done::default() }.show(&form, "Who may use it", &format!("the access to `{short}` is changed")))
}

async fn add_lists(form: &mut Form<'_>, current: &Allow) -> Allow {
    let console = form.console;
    let teams = console.places(Kind::Service).await.teams;
    let groups = access::group_names(console).await;
    let users = access::users_field(console, "users", "People and programs").await;
    Allow {
        groups: form.add_choice(access::groups_field("Groups"), groups, &current.groups),
        teams: form.add_choice(Field::text("teams", "Teams"), teams, &current.teams),
        users: form.add_users(users, &current.users).await,
        logged_in: current.logged_in,
    }
}

fn everyone_field(name: &str, is_ticked: bool) -> Field {
    let field = Field::new(Control::Checkboxes, name, "All others").choices([("yes", EVERYONE_LABEL)]);
    field.value(if is_ticked { "yes" } else { "" })
}

/// Adds the box for all callers of the whole Service. `before` and `after` are its lists.
fn add_everyone(form: &mut Form<'_>, guided: &mut Guided, stored: &Object, before: &Allow, after: &Allow) {
    let mut draft = Draft::open(&SERVICE, stored);
    draft.context.edition = form.console.logins.edition();
    let was_open = SERVICE.field("allow-everyone").and_then(|field| draft.get(field)).is_some_and(|it| !it.is_empty());

    let is_ticked = !form.add_boxes(everyone_field(EVERYONE, was_open)).is_empty();
    let has_lists = allow::lists(after).iter().any(|(.., names)| !names.is_empty());
    let is_changed = !was_open || before != after;
    if is_ticked && has_lists && is_changed && draft.context.edition.allow_bounds_policies() {
        form.refuse(EVERYONE, "a list limits nothing beside everyone, so empty the lists above or untick this");
    }

    // The box can also be posted under the name that it has for a part.
    let is_open = is_ticked || (before.logged_in && form.console.field(LOGGED_IN) == "yes");
    if is_open != was_open {
        guided.replace("allow-everyone", EVERYONE, is_open.then_some(true));
    }
}

/// Lets the visitor remove inline rules that only admit. Removing any other could widen access.
/// `is_bounded`: whether the stored `allow` keeps such rules from admitting anybody.
fn add_rules(form: &mut Form<'_>, spec: &mut Spec, is_bounded: bool) {
    let before = spec.authorization.clone().unwrap_or_default();
    let mut after = before.clone();
    let policies = &mut after.inline_policies;

    let id = |rule: &Rule| derive("rule", &rule.encode_to_vec());
    let label = |rule: &Rule| {
        let condition = text::cut(&rule.condition.as_ref().map(outline).unwrap_or_default(), 200);
        if rule.name.is_empty() { condition } else { format!("{}: {condition}", rule.name) }
    };
    let has_own_box = |rule: &Rule| {
        let condition = rule.condition.as_ref().and_then(|condition| condition.r#type.as_ref());
        !is_bounded
            && rule.name == EVERYONE
            && rule.priority == 0
            && condition == Some(&condition::Type::MatchAny(true))
    };
    let rules = policies.iter().flat_map(|it| &it.spec).flat_map(|spec| &spec.rules).filter(|rule| !has_own_box(rule));
    let restricts = |rule: &Rule| rule.approval.is_some() || !rule.mark.is_empty();
    let admitting = rules.filter(|rule| rule.effect() == Effect::Allow && !restricts(rule) && !rule.is_shadow);
    let title = if is_bounded { "Remove rules that allow" } else { "Remove rules that also admit callers" };
    let field = Field::new(Control::Checkboxes, "remove", title);
    let field = field.choices(admitting.take(OFFERED_MAX).map(|rule| (id(rule), label(rule))));
    let removed = if field.choices.is_empty() { Vec::new() } else { form.add_boxes(field) };
    policies.retain_mut(|policy| {
        let Some(spec) = policy.spec.as_mut().filter(|spec| !spec.rules.is_empty()) else { return true };
        spec.rules.retain(|rule| !removed.contains(&id(rule)));
        !spec.rules.is_empty() || !spec.require.is_empty()
    });
    if after != before {
        spec.authorization = (after.encoded_len() > 0).then_some(after);
    }
}

/// For a Service that only its last `allow` has made short.
fn keep_mode_and_url(spec: &mut Spec, mode: Mode) {
    if !long_form::is_short(spec) {
        spec.set_mode(mode);
        spec.is_public = true;
    }
}

/// What can have an `allow` of its own, each with a label like `Route /admin`.
fn parts(spec: &mut Spec) -> Vec<(String, &mut Option<Allow>)> {
    let mut all: Vec<_> = spec.routes.iter_mut().map(|it| (format!("Route {}", it.path), &mut it.allow)).collect();
    let (models, tools) = match spec.config.as_mut().and_then(|config| config.r#type.as_mut()) {
        Some(Type::Llm(block)) => (Some(&mut **block), None),
        Some(Type::Mcp(block)) => (None, Some(&mut **block)),
        Some(Type::Http(http)) => (http.llm.as_deref_mut(), http.mcp.as_deref_mut()),
        _ => (None, None),
    };
    if let Some(block) = models {
        for provider in &mut block.providers {
            let usual = providers::entry(provider.r#type()).filter(|_| provider.name.is_empty());
            all.push((format!("Provider {}", usual.map_or(&provider.name, |it| &it.name)), &mut provider.allow));
        }
        all.extend(block.models.iter_mut().map(|it| (format!("Model {}", it.name), &mut it.allow)));
    }
    let servers = tools.into_iter().flat_map(|block| &mut block.servers);
    all.extend(servers.map(|it| (format!("Server {}", mcp::server_name(it)), &mut it.allow)));
    all
}

fn links(service: &str, spec: &mut Spec, chosen: &str) -> Vec<Link> {
    let link = |label: String, part: &str| Link {
        label,
        link: url("/console/allow", &[("name", service), ("part", part)]),
        is_current: part == chosen,
    };
    let mut all = vec![link("Whole Service".to_owned(), "")];
    for (part, allow) in parts(spec).into_iter().take(OFFERED_MAX) {
        all.push(link(text::cut(&part, 32) + if allow.is_some() { " (own list)" } else { "" }, &part));
    }
    all
}

fn set(spec: &mut Spec, part: &str, after: Option<&Allow>) {
    let mode = long_form::mode(spec);
    let was_short = long_form::is_short(spec);
    parts(spec).into_iter().filter(|(label, _)| label == part).for_each(|(_, allow)| *allow = after.cloned());
    if was_short {
        keep_mode_and_url(spec, mode);
    }
}
