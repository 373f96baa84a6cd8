//! Fields that come from a noun's description, as the flags of `create` and `set` do.
//!
//! Only what the visitor has changed is written, so a resource keeps everything else.

mod controls;

use octelium_api::{Kind, Object};
use octelium_nouns::{Draft, Error, Input, Noun, Outcome, Type, Warning};

use super::{
    field::{Control, Field},
    page::{Form, Paths},
};
use crate::console::apply;

/// A noun in a form.
pub struct Described<'s> {
    noun: &'static Noun,
    draft: Draft,
    /// The stored resource that holds it, or will.
    holder: Option<&'s Object>,
    /// The related resources that were looked for. Each is read once, so that its checked version is the one that is changed.
    looked_for: Vec<(Kind, String)>,
    /// What the visitor has changed.
    pub input: Input,
}

impl<'s> Described<'s> {
    pub fn new(form: &mut Form<'_>, noun: &'static Noun, mut draft: Draft, holder: Option<&'s Object>) -> Self {
        prepare(form, noun, &mut draft);
        Self { noun, draft, holder, looked_for: Vec::new(), input: Input::default() }
    }

    /// The stored values of a field.
    pub fn stored(&self, field: &str) -> Vec<String> {
        self.noun.field(field).and_then(|field| self.draft.get(field)).unwrap_or_default()
    }

    /// The values that a field is to have.
    pub fn wanted(&self, field: &str) -> Vec<String> {
        if self.input.changes(field) { self.input.list(field).to_vec() } else { self.stored(field) }
    }

    /// Reads what else the fields stand for, such as a key's Budget. Returns whether all is as the visitor has seen it.
    pub async fn add_versions(&mut self, form: &mut Form<'_>) -> bool {
        let mut needs = self.draft.needs(&Input::default());
        for field in self.noun.fields() {
            if let Type::Data(kind) = field.r#type {
                needs.extend(self.stored(field.name).into_iter().map(|name| (kind, name)));
            }
        }
        self.read_related(form, needs).await;

        let all = self.holder.into_iter().chain(&self.draft.context.related);
        let versions = Vec::from_iter(all.map(apply::version)).join(" ");
        form.add(Field::hidden("version", &versions));
        !form.is_sent() || form.console.field("version") == versions
    }

    async fn read_related(&mut self, form: &Form<'_>, needs: Vec<(Kind, String)>) {
        for need in needs {
            if !self.looked_for.contains(&need) {
                self.draft.context.related.extend(form.console.find(need.0, &need.1).await);
                self.looked_for.push(need);
            }
        }
    }

    /// Adds the fields of a form that is all about the noun.
    pub async fn add_fields(&mut self, form: &mut Form<'_>, is_new: bool) {
        for field in self.noun.fields() {
            // Routes and servers have forms of their own.
            let is_elsewhere = matches!(field.r#type, Type::Parts(_)) || field.name == "open-route";
            if is_elsewhere || (field.is_fixed && !is_new) {
                continue;
            }

            // Most parts have the callers of their Service.
            let is_inherited = self.noun.is_part() && field.name.starts_with("allow-") && field.name != "allow-group";
            self.add_field(form, field, field.is_rare || is_inherited).await;
        }
        self.refuse_conflicts(form);
    }

    /// Adds only the fields with these names, which spaces separate.
    pub async fn add_named(&mut self, form: &mut Form<'_>, names: &str) {
        for name in names.split(' ') {
            let Some(field) = self.noun.field(name) else { continue };
            self.add_field(form, field, field.is_rare).await;
        }
    }

    /// Adds all fields but these, folded away.
    pub async fn add_rare(&mut self, form: &mut Form<'_>, omitted: &[&str]) {
        for field in self.noun.fields().filter(|field| !omitted.contains(&field.name)) {
            self.add_field(form, field, true).await;
        }
    }

    /// Names a field that contradicts a ticked box by its label. The server would name its path.
    fn refuse_conflicts(&self, form: &mut Form<'_>) {
        for flag in self.noun.fields().filter(|field| matches!(field.r#type, Type::Flag)) {
            for other in flag.conflicts.iter().filter_map(|other| self.noun.field(other)) {
                let is_new = self.input.has(flag.name) || self.input.has(other.name);
                let has_both = || !self.wanted(flag.name).is_empty() && !self.wanted(other.name).is_empty();
                // The box replaces a stored secret, whose field looks empty.
                if is_new && !matches!(other.r#type, Type::Data(_)) && has_both() {
                    form.refuse(flag.name, &format!("this can't be combined with “{}”", other.label));
                }
            }
        }
    }

    /// Adds the changes to a form that is sent.
    pub async fn write(mut self, form: &mut Form<'_>, paths: Paths) {
        if !form.is_valid() {
            return;
        }
        self.read_related(form, self.draft.needs(&self.input)).await;

        match self.draft.write(&self.input) {
            Ok(Outcome { writes, warnings }) => {
                add_warnings(form, warnings);
                writes.into_iter().for_each(|write| form.write(write, paths));
            }
            Err(error) => refuse(form, &error),
        }
    }
}

/// Tells a draft and its form of each other.
pub fn prepare(form: &mut Form<'_>, noun: &'static Noun, draft: &mut Draft) {
    draft.context.edition = form.console.logins.edition();
    draft.context.level = form.console.logins.usable_level();
    draft.context.now_unix = form.in_days("0").seconds;
    form.noun = Some(noun);
}

pub fn refuse(form: &mut Form<'_>, error: &Error) {
    form.refuse(if error.field.is_empty() { "name" } else { error.field }, &error.message);
}

/// Emptying a field may allow more. The visitor has to confirm each such effect.
pub fn add_warnings(form: &mut Form<'_>, warnings: Vec<Warning>) {
    let (lifts, others): (Vec<_>, Vec<_>) = warnings.into_iter().partition(|warning| warning.lifts_limit);
    form.warnings.extend(others.into_iter().map(|warning| warning.message));
    if lifts.is_empty() {
        return;
    }

    let choices = lifts.iter().map(|lift| (&lift.message, format!("Yes, {}", lift.message.replace('`', ""))));
    let field = Field::new(Control::Checkboxes, "lifts", "This change allows more").choices(choices);
    if form.add_boxes(field).len() < lifts.len() {
        form.refuse("lifts", "confirm that you mean this");
    }
}
