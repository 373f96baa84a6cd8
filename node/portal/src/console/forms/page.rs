//! A form: its fields, the changes that follow from them, and the page that shows both.

use askama::Template;
use http::StatusCode;
use octelium_api::{
    Kind, Object, amount,
    control::{Change, Result as Applied},
    manifest, name,
};
use octelium_nouns::{Noun, Write};
use serde_json::Value;
use tonic::Code;

use super::{
    access,
    field::{Control, Field},
    place::{Link, Place},
};
use crate::{
    Response,
    console::{
        Console,
        api::{Failure, Need},
        apply::{self, Refused},
        chart::Html,
        editor,
        form::DOCUMENT_BYTES_MAX,
        frame,
        owner::{Owned, Owner},
        text::{self, Prose},
        yaml::Yaml,
    },
};

pub const DAY: i64 = 86_400;
/// It holds the key file of a service account.
const TEXT_BYTES_MAX: usize = 8 << 10;
/// With more names to choose from, they are typed.
pub const BOXES_MAX: usize = 20;
/// Each name of a User takes a call.
const NAMES_MAX: usize = 100;

/// Which field an error is shown at: the first whose text is in the error's path.
pub type Paths = &'static [(&'static str, &'static str)];

pub struct Form<'c> {
    pub console: &'c Console,
    title: String,
    /// The text of the button that applies it; empty if it can only be shown.
    verb: &'static str,
    lead: Prose,
    places: Vec<Link>,
    /// What `places` are called together.
    other_places: &'static str,
    /// The texts and URLs of pages that can do what this form can't.
    links: Vec<(String, String)>,
    fields: Vec<Field>,
    /// Whether the visitor has set one of the options that are folded away.
    shows_rare: bool,
    /// The resources as they will be.
    objects: Vec<Object>,
    changes: Vec<(Change, Paths)>,
    /// The stored resources that are maintained elsewhere, each with its place in `objects`.
    owned: Vec<(Object, usize)>,
    is_refused: bool,
    /// The noun whose description gives it fields.
    pub noun: Option<&'static Noun>,
    /// Those of its fields that the form writes, each with the name under which it is posted. A later entry wins.
    pub posted_names: Vec<(&'static str, String)>,
    /// The side effects, which are shown once the server has accepted the changes.
    pub warnings: Vec<String>,
    /// The URL of *Cancel*.
    pub back: String,
    /// The URL of *Edit as YAML*, or empty.
    pub editor: String,
    /// The URL of *Remove*, or empty.
    pub removal: String,
    /// Whether it only confirms a removal.
    pub is_removal: bool,
    /// Whether manifests can show what it does.
    pub has_yaml: bool,
    /// The panels beside it.
    pub aside: Html,
}

pub enum Step {
    /// The form is new, wrong or only previewed, and this is its page.
    Show(Response),
    /// One for each change.
    Applied(Vec<Applied>),
}

#[derive(Template)]
#[template(path = "console/forms/form.html")]
struct Page<'a> {
    places: &'a [Link],
    other_places: &'a str,
    links: &'a [(String, String)],
    action: String,
    back: &'a str,
    editor: &'a str,
    removal: &'a str,
    is_removal: bool,
    has_yaml: bool,
    aside: &'a Html,
    hidden: Html,
    lead: &'a Prose,
    fields: Vec<&'a Field>,
    rare: Vec<&'a Field>,
    shows_rare: bool,
    verb: &'a str,
    is_outdated: bool,
    owned: Vec<Owned>,
    yaml: Option<Yaml>,
}

impl<'c> Form<'c> {
    pub fn new(console: &'c Console, title: &str, verb: &'static str, lead: &str) -> Self {
        let (places, links, fields, objects, changes, owned) = Default::default();
        let lead = text::prose(lead);
        Self {
            console,
            title: title.to_owned(),
            verb,
            lead,
            places,
            other_places: "For another team",
            links,
            fields,
            shows_rare: false,
            objects,
            changes,
            owned,
            is_refused: false,
            noun: None,
            posted_names: Vec::new(),
            warnings: Vec::new(),
            back: console.section.to_owned(),
            editor: String::new(),
            removal: String::new(),
            is_removal: false,
            has_yaml: true,
            aside: Html::default(),
        }
    }

    /// A form that shows the values of a resource, and the version that had them.
    pub fn editing(console: &'c Console, title: &str, lead: &str, stored: &Object) -> (Self, String) {
        let mut form = Self::new(console, title, if Owner::of(stored).is_some() { "" } else { "Save" }, lead);
        let version = form.add(Field::hidden("version", &apply::version(stored)));
        (form, version)
    }

    /// Lets the visitor choose among variants of this form.
    pub fn among(self, other_places: &'static str, places: Vec<Link>) -> Self {
        Self { places, other_places, ..self }
    }

    /// Lets the visitor choose among their teams.
    pub fn at(self, place: &Place) -> Self {
        Self { places: place.links(self.console), ..self }
    }

    /// Adds a link above the form.
    pub fn link(&mut self, text: String, url: String) {
        self.links.push((text, url));
    }

    pub fn is_sent(&self) -> bool {
        self.console.fields("csrf").next().is_some()
    }

    /// Whether it is sent, and nothing is wrong so far.
    pub fn is_valid(&self) -> bool {
        self.is_sent() && !self.is_refused
    }

    /// A time that is the same whenever this form is sent, as it must be for the changes to be recognized.
    pub fn in_days(&self, days: &str) -> prost_types::Timestamp {
        let now = self.console.now_unix();
        let made = self.console.request_id().map_or(now, |(_, made)| made.clamp(now - 30 * DAY, now + DAY));
        prost_types::Timestamp { seconds: made + i64::from(days.parse::<u16>().unwrap_or_default()) * DAY, nanos: 0 }
    }

    /// Returns what was entered, or else the default.
    pub fn add(&mut self, mut field: Field) -> String {
        let is_document = field.control == Control::Document;
        let bytes_max = if is_document { DOCUMENT_BYTES_MAX } else { field.value.len() + TEXT_BYTES_MAX };
        if let Some(sent) = self.console.fields(&field.name).next() {
            let sent = if is_document && !sent.trim().is_empty() { sent } else { sent.trim() };
            self.shows_rare |= field.is_rare && sent != field.value;
            sent.clone_into(&mut field.value);
        }
        let mut value = field.value.clone();
        if field.control == Control::Secret {
            (value, field.value) = self.keep_secret(&field.name, value);
        }
        field.choices.iter_mut().for_each(|choice| choice.is_chosen = choice.value == value);
        let problem = match () {
            () if value.len() > bytes_max => "this is too long",
            () if field.is_required && value.is_empty() => "fill this in",
            () if field.control == Control::Select && !field.choices.iter().any(|it| it.is_chosen) => {
                "choose one of these"
            }
            () => "",
        };
        let name = field.name.clone();
        self.fields.push(field);
        if !problem.is_empty() {
            self.refuse(&name, problem);
        }
        value
    }

    /// The secret, and a form of it that only this Session can send back, so that it needn't be typed again after an error.
    fn keep_secret(&self, name: &str, typed: String) -> (String, String) {
        let (sealer, binding) =
            (self.console.logins.sealer(), format!("console field {:x} {name}", self.console.caller.session));
        let earlier = || sealer.unpack::<String>(&binding, &self.console.field(&format!("{name}-sealed")));
        match Some(typed).filter(|typed| !typed.is_empty()).or_else(earlier) {
            Some(secret) => {
                let sealed = sealer.pack(&binding, &secret, self.console.now_unix());
                (secret, sealed)
            }
            None => Default::default(),
        }
    }

    /// Returns the values of the boxes that are ticked. At first, that is the one with the field's value.
    pub fn add_boxes(&mut self, mut field: Field) -> Vec<String> {
        for choice in &mut field.choices {
            choice.is_chosen = match self.is_sent() {
                true => self.console.fields(&field.name).any(|sent| sent == choice.value),
                false => choice.value == field.value,
            };
            self.shows_rare |= field.is_rare && choice.is_chosen;
        }
        let chosen =
            field.choices.iter().filter(|choice| choice.is_chosen).map(|choice| choice.value.clone()).collect();
        self.fields.push(field);
        chosen
    }

    /// Returns the names that were ticked or typed, which at first are `current`. Those that stay keep their order.
    pub fn add_list(&mut self, mut field: Field, current: &[String]) -> Vec<String> {
        let mut names = current.to_vec();
        let names_max = NAMES_MAX.max(current.len());
        if self.is_sent() {
            let sent: Vec<_> = self.console.fields(&field.name).flat_map(access::list).take(names_max + 1).collect();
            if sent.len() > names_max {
                self.is_refused = true;
                field.error = text::sentence(&format!("name at most {names_max}"));
            }
            names.retain(|name| sent.contains(name));
            access::extend(&mut names, sent);
        }
        self.shows_rare |= field.is_rare && !names.is_empty();
        field.is_list = true;
        field.value = names.join(", ");
        field.choices.iter_mut().for_each(|choice| choice.is_chosen = names.contains(&choice.value));
        self.fields.push(field);
        names
    }

    /// The same for some of the names in `offered`. If there is nothing to choose from, there is no field.
    pub fn add_choice(&mut self, mut field: Field, mut offered: Vec<String>, current: &[String]) -> Vec<String> {
        // A name that the visitor can't list would otherwise be lost.
        access::extend(&mut offered, current.to_vec());
        match offered.len() {
            0 => return Vec::new(),
            1..=BOXES_MAX => field.control = Control::Checkboxes,
            _ => {}
        }
        self.add_list(field.choices(offered.iter().map(|name| (name, name))), current)
    }

    /// The same for Users, who may be typed as addresses. A new name must exist, as far as the visitor can tell.
    pub async fn add_users(&mut self, field: Field, current: &[String]) -> Vec<String> {
        let at = field.name.clone();
        let entered = self.add_list(field, current);
        self.user_names(&at, entered, current).await
    }

    /// The names of the Users that were entered in the field `at`.
    pub async fn user_names(&mut self, at: &str, entered: Vec<String>, current: &[String]) -> Vec<String> {
        if entered.iter().filter(|typed| !current.contains(typed)).count() > NAMES_MAX {
            self.refuse(at, &format!("add at most {NAMES_MAX} at a time"));
            return entered;
        }

        let mut users = Vec::new();
        for typed in entered {
            if !name::is_address(&typed)
                && !current.contains(&typed)
                && let Err(failure) = self.console.fetch(Kind::User, &typed, Need::AnswerIfAllowed).await
                && failure.code != Code::PermissionDenied
            {
                self.refuse(at, &failure.message);
            }
            let user = if current.contains(&typed) { typed } else { self.user_name(at, typed).await };
            access::extend(&mut users, vec![user]);
        }
        users
    }

    /// Returns US dollars as the API takes them; empty if nothing was entered.
    pub fn add_dollars(&mut self, field: Field) -> String {
        let name = field.name.clone();
        let text = self.add(field);
        amount::dollars(&text).unwrap_or_else(|| {
            if !text.is_empty() {
                self.refuse(&name, "write US dollars as a number, such as `20` or `0.50`");
            }
            String::new()
        })
    }

    /// For a resource to which the form only adds. Returns the version that the visitor has seen, and offers the present one for a second try.
    pub fn add_version(&mut self, stored: &Object) -> String {
        let name = format!("version-{}", stored.name());
        self.fields.push(Field::hidden(&name, &apply::version(stored)));
        self.console.field(&name)
    }

    /// The name of the User whose name or address was typed into a field. The field shows if there is none.
    pub async fn user_name(&mut self, field: &str, typed: String) -> String {
        self.console.user_name(typed.clone()).await.unwrap_or_else(|failure| {
            self.refuse(field, &failure.message);
            typed
        })
    }

    /// Shows a sentence at a field, or above the form if it has no such field. A form that isn't sent yet has no errors.
    pub fn refuse(&mut self, name: &str, message: &str) {
        if !self.is_sent() {
            return;
        }
        self.is_refused = true;
        match self.fields.iter_mut().find(|field| field.name == name) {
            Some(field) if field.error.is_empty() => field.error = text::sentence(message),
            Some(_) => {}
            None => self.console.note("bad", message),
        }
    }

    /// The field from which a field of the noun has its values.
    pub fn posted_name(&self, setting: &str) -> Option<&str> {
        self.posted_names.iter().rfind(|(name, _)| *name == setting).map(|(_, posted)| posted.as_str())
    }

    fn refuse_at(&mut self, paths: Paths, path: &str, message: &str) {
        let described = self.noun.and_then(|noun| self.posted_name(noun.field_at(path)?.name));
        let listed = paths.iter().find(|(part, _)| path.contains(part));
        // A form may ask for one setting in several fields, which it lists by how their paths end.
        let exact = listed.filter(|(part, _)| part.contains('.') && path.ends_with(part));
        match exact.map(|(_, field)| *field).or(described).or(listed.map(|(_, field)| *field)).map(str::to_owned) {
            Some(field) => self.refuse(&field, message),
            None if path.starts_with("spec") => self.refuse("", &format!("`{path}`: {message}")),
            None => self.refuse("", message),
        }
    }

    /// Reads a manifest, unless a field is wrong already.
    pub fn read(&mut self, kind: Kind, manifest: &Value, paths: Paths) -> Option<Object> {
        if !self.is_valid() {
            return None;
        }
        let read = manifest::from_json(kind, manifest);
        read.map_err(|errors| errors.iter().for_each(|error| self.refuse_at(paths, &error.path, &error.message))).ok()
    }

    /// Adds the change of a resource that must still have `version`.
    pub fn update(&mut self, stored: &Object, wanted: Object, version: &str, paths: Paths) {
        self.owned.extend(Owner::of(stored).map(|_| (stored.clone(), self.objects.len())));
        self.changes.push((apply::update(&wanted, version), paths));
        self.objects.push(wanted);
    }

    /// Adds a change that is refused if the resource has changed since it was read.
    pub fn write(&mut self, Write { stored, wanted }: Write, paths: Paths) {
        match (stored, wanted) {
            (Some(stored), Some(wanted)) => self.update(&stored, wanted, &apply::version(&stored), paths),
            (Some(stored), None) => {
                self.changes.push((apply::delete(stored.kind(), stored.name(), &apply::version(&stored)), paths));
            }
            (None, Some(wanted)) => {
                self.changes.push((apply::create(&wanted), paths));
                self.objects.push(wanted);
            }
            (None, None) => {}
        }
    }

    /// The first resource of this kind that it writes.
    pub fn pending(&self, kind: Kind) -> Option<&Object> {
        self.objects.iter().find(|object| object.kind() == kind)
    }

    /// The name of the first Secret that it writes; empty if there is none.
    pub fn secret_name(&self) -> &str {
        self.pending(Kind::Secret).map_or("", Object::name)
    }

    /// Adds a resource only to the YAML.
    pub fn mention(&mut self, object: Object) {
        self.objects.push(object);
    }

    pub fn yaml(&self, label: &'static str) -> Yaml {
        Yaml::of(label, &self.objects)
    }

    /// Applies the changes if the visitor has asked for that, and nothing is wrong.
    pub async fn submit(&mut self) -> Result<Step, Failure> {
        let is_preview = self.console.field("step") == "yaml";
        if !self.is_valid() || !self.owned.is_empty() {
            let has_more = !self.is_refused && self.objects.len() > self.owned.len() && !self.owned.is_empty();
            let mut response = self.page(false, has_more.then(|| self.yaml("All resources that this needs")));
            if self.is_refused {
                *response.status_mut() = StatusCode::BAD_REQUEST;
            } else if self.is_sent() && !is_preview {
                *response.status_mut() = StatusCode::CONFLICT;
            }
            return Ok(Step::Show(response));
        }
        let changes: Vec<_> = self.changes.iter().map(|(change, _)| change.clone()).collect();
        let outcome = match is_preview {
            _ if changes.is_empty() => Ok(Vec::new()),
            true => self.console.dry_run(changes).await,
            false => self.console.apply(changes).await,
        };
        let results = match outcome {
            Ok(results) => results,
            Err(refused) => return self.refused(refused).map(Step::Show),
        };
        self.show_warnings(&results);
        Ok(match is_preview {
            true => Step::Show(self.page(false, Some(self.yaml("What this will apply")))),
            false => Step::Applied(results),
        })
    }

    /// Shows what the changes would do, before the form is sent.
    pub async fn rehearse(&self) -> Result<(), Failure> {
        let changes: Vec<_> = self.changes.iter().map(|(change, _)| change.clone()).collect();
        self.show_warnings(&self.console.dry_run(changes).await?);
        Ok(())
    }

    fn show_warnings(&self, results: &[Applied]) {
        self.warnings.iter().for_each(|warning| self.console.note("warn", warning));
        for warning in results.iter().flat_map(|result| &result.warnings) {
            // The path of a field means nothing to somebody who has filled in a form.
            let sentence = warning.split_once(": ").filter(|(path, _)| !path.contains(' ')).map(|(_, rest)| rest);
            self.console.note("warn", sentence.unwrap_or(warning));
        }
    }

    /// The form again, with each problem at its field.
    pub fn refused(&mut self, Refused { failure, problems }: Refused) -> Result<Response, Failure> {
        if !failure.decision.is_empty() {
            return Err(failure);
        }
        for problem in problems {
            let change = problem.index.and_then(|index| self.changes.get(index));
            let paths = change.map_or(&[][..], |(_, paths)| *paths);
            // The visitor hasn't named these, so they need to be told what they are.
            let taken = change.and_then(|(change, _)| problem.taken(change)).filter(|it| it.kind().has_data());
            let message = match taken.as_ref().map(|it| (it.kind(), it.name())) {
                Some((kind, name)) => {
                    self.links.push((format!("Open the {kind} {name}"), editor::link(kind, name)));
                    format!(
                        "this needs a new {kind} `{name}`, but that exists already; change this, or open it with the link above to edit or delete it"
                    )
                }
                None => problem.message,
            };
            self.refuse_at(paths, &problem.path, &message);
        }
        let is_outdated = matches!(failure.code, Code::Aborted | Code::OutOfRange)
            && self.fields.iter().all(|field| field.error.is_empty());
        Ok(frame::with_status(&failure, self.page(is_outdated, None)))
    }

    fn page(&mut self, is_outdated: bool, yaml: Option<Yaml>) -> Response {
        let console = self.console;
        if let Some(first) = self.fields.iter_mut().find(|field| !field.error.is_empty()) {
            first.has_focus = true;
            console.note("bad", "nothing was changed; correct the marked fields");
        }
        let (rare, fields): (Vec<_>, Vec<_>) = self.fields.iter().partition(|field| field.is_rare);
        let page = Page {
            places: &self.places,
            other_places: self.other_places,
            links: &self.links,
            action: console.link(&[]),
            back: &self.back,
            editor: &self.editor,
            removal: &self.removal,
            is_removal: self.is_removal,
            has_yaml: self.has_yaml,
            aside: &self.aside,
            hidden: console.hidden_fields(),
            lead: &self.lead,
            shows_rare: self.shows_rare || rare.iter().any(|field| !field.error.is_empty()),
            fields,
            rare,
            verb: self.verb,
            is_outdated,
            owned: self.owned.iter().filter_map(|(stored, place)| Owned::of(stored, &self.objects[*place])).collect(),
            yaml,
        };
        console.page_every(0, &self.title, &page)
    }
}
