//! A form that asks for a noun in its own words and order. It fills an [`Input`], from which the noun makes the resources.

use octelium_api::{Object, portable};
use octelium_nouns::{Cause, Draft, Error, Input, Noun, Outcome, Type};

use super::{
    access,
    described::{self, Described},
    field::Field,
    page::{Form, Paths},
};

pub struct Guided {
    pub noun: &'static Noun,
    input: Input,
    /// The noun's fields that it fills, each with the name under which that is posted.
    posted_names: Vec<(&'static str, String)>,
    /// The noun's fields that aren't offered in the noun's words.
    omitted: Vec<&'static str>,
    /// The posted name of the field that names the thing.
    pub name_field: &'static str,
    /// What to do if the stored resources don't allow the change.
    pub advice: &'static str,
}

impl Guided {
    pub fn new(noun: &'static Noun) -> Self {
        Self {
            noun,
            input: Input::default(),
            posted_names: Vec::new(),
            omitted: Vec::new(),
            name_field: "name",
            advice: "",
        }
    }

    /// Adds a field for a setting of the noun, and returns its text. The value that it shows at first must be the draft's.
    pub fn ask(&mut self, form: &mut Form<'_>, setting: &'static str, field: Field) -> String {
        self.set(setting, &field.name, None::<&str>);
        let shown = field.value.clone();
        let text = form.add(field);

        match self.noun.field(setting).map(|setting| setting.r#type) {
            _ if text == shown => {}
            Some(Type::Data(_)) => self.input.upload(setting, text.clone().into_bytes()),
            _ => self.input.set(setting, non_empty([&text])),
        }
        text
    }

    /// Gives a setting the values that follow from the field `posted`. Without any, it stays as it is.
    pub fn set(&mut self, setting: &'static str, posted: &str, values: impl IntoIterator<Item: ToString>) {
        self.omitted.push(setting);
        self.begin(setting, posted, values);
    }

    /// The same, but without any values it is emptied.
    pub fn replace(&mut self, setting: &'static str, posted: &str, values: impl IntoIterator<Item: ToString>) {
        self.input.set(setting, Vec::new());
        self.set(setting, posted, values);
    }

    /// The same as [`Self::set`], for a list that the visitor can continue among the options that are folded away.
    pub fn begin(&mut self, setting: &'static str, posted: &str, values: impl IntoIterator<Item: ToString>) {
        self.posted_names.push((setting, posted.to_owned()));
        let values = non_empty(values);
        if !values.is_empty() {
            self.input.set(setting, values);
        }
    }

    /// Leaves out settings that this form isn't for.
    pub fn omit(&mut self, settings: &[&'static str]) {
        self.omitted.extend(settings);
    }

    /// Offers the noun's other fields among the options that are folded away. They show the values of `draft`.
    pub async fn add_others(&mut self, form: &mut Form<'_>, draft: Draft) {
        let is_new = draft.is_new();
        let mut described = Described::new(form, self.noun, draft, None);
        Box::pin(described.add_rare(form, &self.omitted)).await;

        let entered: Vec<_> = self.noun.fields().filter(|field| described.input.changes(field.name)).collect();
        for field in &entered {
            let mut values = self.input.take(field.name).unwrap_or_default();
            access::extend(&mut values, described.input.list(field.name).to_vec());
            self.input.set(field.name, values);
        }
        for field in entered.iter().filter(|field| is_new && self.input.has(field.name)) {
            let excludes = |other: &&octelium_nouns::Field| {
                field.conflicts.contains(&other.name) || other.conflicts.contains(&field.name)
            };
            if let Some(other) = self.noun.fields().filter(excludes).find(|other| self.input.fills(other.name)) {
                form.refuse(field.name, &format!("this can't be combined with “{}”", other.label));
            }
        }
    }

    /// What becomes of the draft. `None` if the form isn't sent, or shows an error.
    pub async fn outcome(&self, form: &mut Form<'_>, mut draft: Draft) -> Option<Outcome> {
        if !form.is_valid() {
            return None;
        }
        described::prepare(form, self.noun, &mut draft);
        form.posted_names.splice(..0, self.posted_names.iter().cloned());

        draft.context.is_guided = true;
        // A form that is sent again must yield the same changes, so it doesn't look for the Secrets that it may have made.
        for (kind, name) in draft.needs(&self.input).into_iter().filter(|(kind, _)| !kind.has_data()) {
            draft.context.related.extend(form.console.find(kind, &name).await);
        }
        draft.write(&self.input).map_err(|error| self.refuse(form, &error)).ok()
    }

    /// Shows an error of the noun at the field that has caused it.
    pub fn refuse(&self, form: &mut Form<'_>, error: &Error) {
        let field = if error.field.is_empty() { self.name_field } else { error.field };
        let field = form.posted_name(field).unwrap_or(field).to_owned();
        match error.cause == Cause::Refused && !self.advice.is_empty() {
            true => form.refuse(&field, &format!("{error}; {}", self.advice)),
            false => form.refuse(&field, &error.message),
        }
    }

    /// Adds the other fields, and the changes that make this new thing.
    pub async fn create(mut self, form: &mut Form<'_>, draft: Draft, paths: Paths) {
        self.add_others(form, draft.clone()).await;
        if let Some(Outcome { writes, warnings }) = Box::pin(self.outcome(form, draft)).await {
            described::add_warnings(form, warnings);
            writes.into_iter().for_each(|write| form.write(write, paths));
        }
    }

    /// Adds the change of a resource that must still have `version`. Until the form is valid, that only shows who maintains it.
    pub async fn update(self, form: &mut Form<'_>, draft: Draft, stored: &Object, version: &str, paths: Paths) {
        let outcome = Box::pin(self.outcome(form, draft)).await;
        let wanted = outcome.as_ref().map_or_else(|| portable::object(stored), |outcome| outcome.own().clone());
        described::add_warnings(form, outcome.unwrap_or_default().warnings);
        form.update(stored, wanted, version, paths);
    }
}

fn non_empty(values: impl IntoIterator<Item: ToString>) -> Vec<String> {
    values.into_iter().map(|value| value.to_string()).filter(|value| !value.is_empty()).collect()
}
