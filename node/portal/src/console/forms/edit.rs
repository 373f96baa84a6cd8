//! *Edit*: the filled-in form of a resource, or of a part of a Service.

use octelium_api::{
    Kind, Object,
    core::{Policy, Service, service::Spec},
    manifest, portable,
};
use octelium_nouns::{Draft, KEY, Noun, POLICY};
use serde_json::json;
use tonic::Code;

use super::{
    described::Described,
    done::Done,
    field::{Control, Field},
    key::models,
    page::{Form, Paths, Step},
    parts, remove, sign_on,
};
use crate::{
    console::{Console, Outcome, api::Failure, apply, editor, owner::Owner, resources::chosen_kind, url},
    page, words,
};

/// The form of a resource. If it has none, that leads to its manifest.
pub fn link(kind: Kind, name: &str) -> String {
    let path = match kind {
        Kind::Service => "/console/services/edit",
        Kind::User | Kind::Group | Kind::Credential | Kind::IdentityProvider => "/console/people/edit",
        Kind::Namespace => "/console/teams/edit",
        Kind::Budget => "/console/spending/edit",
        Kind::Notifier => "/console/notifications/edit",
        _ => "/console/resources/edit",
    };
    url(path, &[("kind", kind.name()), ("name", name)])
}

/// The page that shows a resource.
pub(crate) fn home(stored: &Object) -> String {
    let path = match Noun::of(stored).map_or("", |noun| noun.name) {
        "service" => "/console/services",
        "user" => "/console/person",
        "group" => "/console/group",
        "key" | "credential" => "/console/key",
        "team" => "/console/team",
        "budget" => return "/console/budgets".to_owned(),
        "notifier" => return "/console/notifications".to_owned(),
        _ => return url("/console/resources", &[("kind", stored.kind().name())]),
    };
    url(path, &[("name", stored.name())])
}

/// Such as `key ci`.
pub(super) fn title(stored: &Object) -> String {
    let name = if stored.kind() == Kind::Service { words::service(stored.name()) } else { stored.name() };
    format!("{} {name}", Noun::of(stored).map_or(stored.kind().name(), |noun| noun.title))
}

/// The page at `?kind=&name=`.
pub(crate) async fn answer(console: &Console) -> Outcome {
    let kind = chosen_kind(console)?.ok_or_else(|| Failure::new(Code::NotFound, "the link names no kind"))?;
    let stored = console.get(kind, &console.parameter("name")).await?;
    let name = stored.name();
    if remove::is_asked(console) {
        return Box::pin(remove::resource(console, &stored)).await;
    }
    console.require_write("update", kind, name).await?;

    let mut form = Form::new(console, &format!("Edit the {}", title(&stored)), "Save", "");
    if let Some(link) = other_page(&stored) {
        // A form that was sent must not seem to have acted.
        return if form.is_sent() { Err(outdated()) } else { Ok(page::redirect(&link)) };
    }

    add_links(&mut form, &stored).await;
    match &stored {
        Object::Service(Service { spec: Some(spec), .. }) => {
            mention_other_callers(&mut form, name, spec);
            form.aside = parts::tables::of_service(console, &stored, true);
        }
        Object::Budget(_) => form.link("Amounts and exceptions".to_owned(), url("/console/budget", &[("name", name)])),
        _ => {}
    }
    match Noun::of(&stored) {
        Some(noun) => Box::pin(change(form, noun, Draft::open(noun, &stored), &stored)).await,
        None => Box::pin(change_data(form, &stored)).await,
    }
}

/// Empty lists of callers would otherwise look as if nobody got in.
fn mention_other_callers(form: &mut Form<'_>, name: &str, spec: &Spec) {
    if form.is_sent() {
        return;
    }
    if spec.is_anonymous {
        form.console.note("warn", "anybody may call this Service without a log-in");
    } else if spec.allow.is_none() {
        form.console.note("", "this Service has no list of callers, so rules and Policies decide who may call it");
        form.link("Who may use it".to_owned(), url("/console/allow", &[("name", name)]));
    }
}

/// Where a resource is edited, if that isn't here.
fn other_page(stored: &Object) -> Option<String> {
    let has_form = match stored {
        _ if Owner::of(stored).is_some() => false,
        // A part of its rules would give a wrong picture.
        Object::Policy(Policy { spec: Some(spec), .. }) => {
            let draft = Draft::open(&POLICY, stored);
            let shown = POLICY.fields().filter(|field| field.is_list).filter_map(|field| draft.get(field)).flatten();
            shown.filter(|expression| !expression.contains('\n')).count() == spec.rules.len() && spec.require.is_empty()
        }
        Object::IdentityProvider(_) if sign_on::is_for_people(stored) => {
            return Some(url("/console/sign-on", &[("name", stored.name())]));
        }
        Object::IdentityProvider(_) => false,
        // A certificate goes with its key.
        Object::Secret(secret) => secret.spec.as_ref().is_none_or(|spec| spec.data.is_none()),
        Object::Config(_) => true,
        _ => Noun::of(stored).is_some(),
    };
    (!has_form).then(|| editor::link(stored.kind(), stored.name()))
}

/// Adds the ways back, to the manifest and to the removal.
pub(super) async fn add_links(form: &mut Form<'_>, stored: &Object) {
    form.back = home(stored);
    form.editor = editor::link(stored.kind(), stored.name());
    if Owner::of(stored).is_none() && form.console.may_write("delete", stored.kind(), stored.name()).await {
        form.removal = remove::link(&link(stored.kind(), stored.name()));
    }
}

pub(super) fn outdated() -> Failure {
    Failure::new(Code::Aborted, "this has changed since you opened the form, so nothing more was saved")
}

/// `holder` is the resource from which the draft was opened.
pub(super) async fn change(mut form: Form<'_>, noun: &'static Noun, draft: Draft, holder: &Object) -> Outcome {
    let mut described = Described::new(&mut form, noun, draft, Some(holder));
    let is_current = described.add_versions(&mut form).await;
    described.add_fields(&mut form, false).await;

    if described.input.is_empty() {
        form.mention(holder.clone());
        return finish(form, holder, false).await;
    }
    if !is_current {
        return form.refused(outdated().into());
    }

    if *noun == KEY {
        models::check_change(&mut form, &described).await;
    }
    described.write(&mut form, &[]).await;
    finish(form, holder, true).await
}

/// The form of a Secret or Config, whose data can't be read.
async fn change_data(mut form: Form<'_>, stored: &Object) -> Outcome {
    const PATHS: Paths = &[("description", "description"), ("data.value", "value")];
    let version = form.add(Field::hidden("version", &apply::version(stored)));
    let (control, hint) = match stored.kind() {
        Kind::Secret => {
            (Control::Secret, "Leave it empty to keep the stored one. A value of several lines needs YAML.")
        }
        _ => (Control::Document, "Leave it empty to keep the stored one."),
    };
    let value = form.add(Field::new(control, "value", "New value").hint(hint));
    let shown = stored.metadata().map_or("", |metadata| metadata.description.trim());
    let description = form.add(Field::new(Control::Lines, "description", "Description").value(shown));

    let before = manifest::to_json(&portable::object(stored));
    let mut after = before.clone();
    if description.lines().ne(shown.lines()) {
        after["metadata"]["description"] = json!(description);
    }
    if !value.is_empty() {
        after["data"] = json!({ "value": value });
    }

    match form.read(stored.kind(), &after, PATHS).filter(|_| after != before) {
        Some(wanted) => form.update(stored, wanted, &version, PATHS),
        None => form.mention(stored.clone()),
    }
    finish(form, stored, after != before).await
}

async fn finish(mut form: Form<'_>, holder: &Object, is_changed: bool) -> Outcome {
    if let Step::Show(page) = form.submit().await? {
        return Ok(page);
    }

    let mut next = vec![("Done", form.back.clone()), ("Edit it again", form.console.link(&[]))];
    if parts::is_application(holder) {
        next.push(("Check the upstream", url("/console/check-service", &[("name", holder.name())])));
    }
    let sentence = if is_changed { "your change is in effect" } else { "it already has these settings" };
    Ok(Done { next, ..Done::default() }.show(&form, "Saved", sentence))
}
