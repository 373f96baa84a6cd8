//! Adds and removes the requirements of a Service and of its routes.

use octelium_api::{
    Kind,
    core::{
        Requirement, Service,
        policy::spec::rule::Approval,
        service::{
            Spec,
            spec::{Mode, PathRoute},
        },
    },
    llm, long_form, mcp, openapi, portable, require,
};
use octelium_nouns::REQUIREMENT;
use octelium_tokens::browser::derive;
use prost::Message;

use super::{
    access,
    done::Done,
    field::{Control, Field},
    page::{Form, Paths, Step},
    picker::Source,
};
use crate::{
    console::{Console, Outcome, services::rules, url},
    words,
};

const TITLE: &str = "Requirements";
const OFFERED_MAX: usize = 200;
const KINDS: [(&str, &str); 5] = [
    ("", "None"),
    ("read-only", "Requests may only read"),
    ("approval", "A person must approve each request"),
    ("approval-of-writes", "A person must approve each request that may change something"),
    ("mark", "Requests give their caller a mark"),
];
const PATHS: Paths = &[
    (".when", "when"),
    (".models", "model"),
    (".tools", "tool"),
    (".operations", "operation"),
    (".hosts", "host"),
    (".paths", "path"),
    (".methods", "method"),
    (".marked", "marked"),
    (".mark", "mark"),
    (".approval", "group"),
    (".require", "add"),
];

/// The page at `?name=`.
pub(crate) async fn answer(console: &Console) -> Outcome {
    let stored = console.get_to_update(Kind::Service, &console.parameter("name")).await?;
    let mut wanted = Service::try_from(portable::object(&stored)).unwrap_or_default();
    let spec = wanted.spec.get_or_insert_default();
    let short = words::service(stored.name());
    let lead = format!("A requirement binds whoever may use `{short}`. It admits nobody, and no rule exempts from it.");
    let (mut form, version) = Form::editing(console, TITLE, &lead, &stored);

    remove_chosen(&mut form, spec);
    let added = new_requirement(&mut form, spec).await;
    access::extend(chosen_list(&mut form, spec), Vec::from_iter(added));
    remove_empty_routes(spec);
    form.update(&stored, wanted.into(), &version, PATHS);
    if let Step::Show(page) = form.submit().await? {
        return Ok(page);
    }

    let next = vec![
        ("Show the Service", url("/console/services", &[("name", stored.name())])),
        ("Change them again", console.link(&[])),
    ];
    Ok(Done { next, ..Done::default() }.show(&form, TITLE, &format!("the requirements of `{short}` are saved")))
}

/// Unlike its position, this names no other requirement when the form is sent again.
fn id(requirement: &Requirement, under: Option<&str>) -> String {
    derive(
        "requirement",
        &[&requirement.encode_length_delimited_to_vec(), under.unwrap_or_default().as_bytes()].concat(),
    )
}

fn remove_chosen(form: &mut Form<'_>, spec: &mut Spec) {
    let all = require::fields(spec).flat_map(|field| field.requirements.iter().map(move |it| (it, field.under)));
    let choices =
        all.take(OFFERED_MAX).map(|(it, under)| (id(it, under), rules::requirement(it, under).replace('`', "")));
    let field = Field::new(Control::Checkboxes, "remove", "Remove these").choices(choices);
    if field.choices.is_empty() {
        return;
    }

    let removed = form.add_boxes(field);
    spec.require.retain(|it| !removed.contains(&id(it, None)));
    for route in &mut spec.routes {
        route.require.retain(|it| !removed.contains(&id(it, Some(&route.path))));
    }
}

/// A route that changes nothing is invalid. The last one stays, and is refused, if it alone makes the Service public.
fn remove_empty_routes(spec: &mut Spec) {
    let open: Vec<_> = long_form::routes::anonymous(spec).map(|route| route.path.clone()).collect();
    // Under an anonymous route, a bare one is what asks for the log-in.
    let has_effect = |route: &PathRoute| {
        *route != PathRoute { path: route.path.clone(), ..PathRoute::default() }
            || open.iter().any(|outer| long_form::routes::is_under_in_any_case(&route.path, outer))
    };
    if !long_form::upstream::of(spec).is_empty() || spec.routes.iter().any(has_effect) {
        spec.routes.retain(has_effect);
    }
}

async fn new_requirement(form: &mut Form<'_>, spec: &Spec) -> Option<Requirement> {
    let kind = form.add(Field::select("add", "Add a requirement", KINDS));
    let groups = access::group_names(form.console).await;
    let field = Field::text("group", "Group that approves")
        .searches(&[Source::Resources(Kind::Group)])
        .suggest(groups.iter().map(String::as_str));
    let group = form.add(field.hint("Only for an approval. By default, the caller's own person approves."));
    let field = Field::text("mark", "Name of the mark").conditional();
    let mark = form.add(field.hint("Only for a mark, such as `private`. A team's marks end with `.TEAM`."));
    let selecting = selecting(form, spec);
    let field = Field::text("marked", "Only for callers with all of these marks");
    let marked = access::list(&form.add(field.hint("Separated by commas.")));
    let hint = r#"In CEL, such as `ctx.request.ip != "10.0.0.1"`. If it can't be evaluated, the requirement applies."#;
    let when = form.add(Field::text("when", "Only if this holds too").hint(hint));
    let is_for_all = when.is_empty() && marked.is_empty() && selecting == Requirement::default();

    let writes = kind == "approval-of-writes";
    let needs_approval = writes || kind == "approval";
    for (field, is_wrong, message) in [
        ("add", kind.is_empty() && !is_for_all, "choose what these requests must meet"),
        ("group", !needs_approval && !group.is_empty(), "leave this empty, or choose an approval above"),
        ("mark", kind != "mark" && !mark.is_empty(), "leave this empty, or choose a mark above"),
        ("mark", kind == "mark" && mark.is_empty(), "fill this in"),
    ] {
        if is_wrong {
            form.refuse(field, message);
        }
    }

    let approval = needs_approval.then(|| Approval { group, ..Approval::default() });
    (!kind.is_empty()).then(|| Requirement {
        when,
        marked,
        mark,
        approval,
        read_only: kind == "read-only",
        writes,
        ..selecting
    })
}

/// A requirement with the lists of a selector. The form offers those that can select something at this Service.
fn selecting(form: &mut Form<'_>, spec: &Spec) -> Requirement {
    let is_application = !matches!(long_form::mode(spec), Mode::Llm | Mode::Mcp);
    let mut list = |name: &'static str, is_offered: bool| {
        let Some(field) = REQUIREMENT.field(name).filter(|_| is_offered) else { return Vec::new() };
        access::list(
            &form.add(Field::text(name, field.label).hint(&format!("{}. Separate them by commas.", field.help))),
        )
    };
    Requirement {
        models: list("model", llm::is_served(spec)),
        tools: list("tool", mcp::is_served(spec)),
        operations: list("operation", openapi::block(spec).is_some()),
        hosts: list("host", !spec.egress.is_empty()),
        paths: list("path", is_application),
        methods: list("method", is_application),
        ..Requirement::default()
    }
}

/// The `require` of the route that the visitor chooses, or else the Service's.
fn chosen_list<'s>(form: &mut Form<'_>, spec: &'s mut Spec) -> &'s mut Vec<Requirement> {
    if spec.routes.is_empty() {
        return &mut spec.require;
    }
    let routes = spec.routes.iter().map(|route| (route.path.as_str(), route.path.as_str()));
    let path = form.add(Field::select("route", "Route", [("", "The whole Service")].into_iter().chain(routes)));
    spec.routes.iter_mut().find(|route| route.path == path).map_or(&mut spec.require, |route| &mut route.require)
}
