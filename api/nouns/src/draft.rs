//! One thing while it is created or changed.

use octelium_api::{
    Kind, Object,
    core::{config, secret},
    edition::Edition,
    level::Level,
    long_form::upstream,
    manifest,
    name::{self, Derived},
    portable,
    suggest::did_you_mean,
    team::Team,
    text,
};
use serde_json::{Value, json};

use crate::{Cause, Error, Field, Input, Noun, Outcome, Type, Warning, Write, allow, json, service};

/// What a draft knows of the cluster.
#[derive(Debug, Clone, Default)]
pub struct Context {
    /// A key's scope depends on it, and whether a rule admits anybody.
    pub edition: Edition,
    /// The highest level that a default may use.
    pub level: Level,
    /// The time from which spans count.
    pub now_unix: i64,
    /// Those of [`Draft::needs`] that exist, and that the author may read.
    pub related: Vec<Object>,
    /// Whether a guided form fills the input. It decides by itself which fields are needed and go together, and means an empty one.
    pub is_guided: bool,
}

/// A new or stored thing, as a manifest.
#[derive(Debug, Clone)]
pub struct Draft {
    /// Fill it in before reading or writing.
    pub context: Context,
    pub(crate) noun: &'static Noun,
    pub(crate) name: String,
    pub(crate) is_new: bool,
    pub(crate) stored: Option<Box<Object>>,
    pub(crate) manifest: Value,
    /// The path of a Service's item with a dot after it, or empty.
    prefix: String,
    pub(crate) input: Input,
    pub(crate) outcome: Outcome,
}

impl Draft {
    /// Begins a new resource.
    pub fn new(noun: &'static Noun, name: &str) -> Self {
        Self {
            context: Context::default(),
            noun,
            name: name.to_owned(),
            is_new: true,
            stored: None,
            manifest: json!({ "metadata": { "name": name }, "spec": {} }),
            prefix: String::new(),
            input: Input::default(),
            outcome: Outcome::default(),
        }
    }

    /// Opens a stored resource.
    pub fn open(noun: &'static Noun, stored: &Object) -> Self {
        let manifest = manifest::to_json(&portable::object(stored));
        Self { is_new: false, stored: Some(Box::new(stored.clone())), manifest, ..Self::new(noun, stored.name()) }
    }

    /// Begins a new item of a Service. Without `stored`, the Service is new too, and admits nobody.
    ///
    /// # Errors
    /// If the name is taken.
    pub fn new_part(noun: &'static Noun, service: &str, stored: Option<&Object>, name: &str) -> Result<Self, Error> {
        let mut draft = stored.map_or_else(|| Self::new(noun, service), |stored| Self::open(noun, stored));
        if stored.is_none() {
            draft.put("spec.allow", json!({}));
        }

        let names = noun.names_in(&draft.manifest);
        if names.iter().any(|taken| taken == name) {
            let message = format!("Service `{service}` already has the {} `{name}`", noun.title);
            return Err(
                Error::new(Cause::Taken, "", message).advise(format!("`octeliumctl set {}` changes it", noun.name))
            );
        }

        let list = draft.list_path();
        draft.edit_list(&list, &mut |items| items.push(json!({})));
        Ok(Self { name: name.to_owned(), is_new: true, prefix: format!("{list}.{}.", names.len()), ..draft })
    }

    /// Opens an item of a stored Service.
    ///
    /// # Errors
    /// If it has none of this name.
    pub fn open_part(noun: &'static Noun, service: &Object, name: &str) -> Result<Self, Error> {
        let draft = Self::open(noun, service);
        let names = noun.names_in(&draft.manifest);
        let Some(index) = names.iter().position(|known| known == name && !name.is_empty()) else {
            let hint = did_you_mean(name, names.iter().map(String::as_str));
            let message = format!("Service `{}` has no {} `{name}`{hint}", service.name(), noun.title);
            return Err(Error::new(Cause::Missing, "", message));
        };
        Ok(Self { name: name.to_owned(), prefix: format!("{}.{index}.", draft.list_path()), ..draft })
    }

    /// Whether it is yet to be created.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// What begins the paths inside a Service's item, such as `spec.routes.2.`. It is empty for a whole resource.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// The other resources that it takes to read the fields, and to write this input.
    pub fn needs(&self, input: &Input) -> Vec<(Kind, String)> {
        let mut all = (self.noun.needs)(self, input);
        for field in self.noun.fields().filter(|field| input.uploads.contains_key(field.name)) {
            let Type::Data(kind) = field.r#type else { continue };
            all.extend([false, true].map(|is_in_team| (kind, self.data_name(field, is_in_team))));
            all.extend(self.namespace().map(|namespace| (Kind::Namespace, namespace.to_owned())));
        }

        all.sort();
        all.dedup();
        all
    }

    /// The values of a field. `None` if it doesn't apply here, or if what is stored is more than it can say.
    pub fn get(&self, field: &Field) -> Option<Vec<String>> {
        (field.read)(self, field)
    }

    /// Gives a Service or its item an empty list of callers, so that it admits only those whom the input names.
    pub fn close(&mut self) {
        self.put(if self.noun.is_part() { "allow" } else { "spec.allow" }, json!({}));
    }

    /// Changes the fields of the input.
    ///
    /// # Errors
    /// If a value is wrong or missing. The server checks the rest.
    pub fn write(mut self, input: &Input) -> Result<Outcome, Error> {
        for field in self.noun.fields() {
            if let (Some(content), Type::Data(kind)) = (input.uploads.get(field.name), field.r#type) {
                let name = self.upload(field, kind, content)?;
                self.input.set(field.name, vec![name]);
            } else if let Some(values) = input.values.get(field.name) {
                self.input.set(field.name, field.normalized(values)?);
            } else if self.is_new && field.default_since.is_some_and(|level| level <= self.context.level) {
                self.input.set(field.name, vec!["true".to_owned()]);
            }
        }
        if !self.context.is_guided {
            self.input.values.retain(|_, values| !self.is_new || !values.is_empty());
            self.check()?;
        }
        self.warn_of_new_receiver();

        if self.is_new {
            (self.noun.start)(&mut self)?;
        }
        for field in self.noun.fields() {
            if let Some(values) = self.input.values.get(field.name).cloned() {
                (field.write)(&mut self, field, &values)?;
            }
        }
        (self.noun.finish)(&mut self)?;
        self.into_outcome()
    }

    /// Takes an item out of its Service.
    ///
    /// # Errors
    /// If the Service can't do without it.
    pub fn remove(mut self) -> Result<Outcome, Error> {
        let Some(part) = self.noun.part else {
            return Err(Error::refused(format!("`{}` is no part of a Service", self.name)));
        };
        for secret in self.noun.field("secret").and_then(|field| self.get(field)).unwrap_or_default() {
            self.warn("", format!("its Secret `{secret}` stays until you delete it"));
        }

        // It would open a namesake.
        allow::remove_everyone_rule(&mut self);

        let item = self.at("").clone();
        self.edit_list(&self.list_path(), &mut |items| items.retain(|other| *other != item));
        self.prefix.clear();
        (part.removed)(&mut self, &item)?;
        self.into_outcome()
    }

    fn check(&self) -> Result<(), Error> {
        let Self { noun, input, name, .. } = self;
        for field in noun.fields() {
            if !self.is_new && input.changes(field.name) && self.get(field).is_none() {
                let message = format!("this doesn't apply to the {} `{name}` as it is written", noun.title);
                let kind = noun.kind.name().to_ascii_lowercase();
                let advice = format!("see `octeliumctl edit {kind} {}`", self.resource_name());
                return Err(Error::new(Cause::Refused, field.name, message).advise(advice));
            }
            if input.has(field.name) {
                if let Some(other) = field.conflicts.iter().find(|other| input.has(other)) {
                    return Err(field.invalid(format!("this can't be combined with `{other}`")));
                }
            } else if field.is_required && (self.is_new || input.changes(field.name)) {
                return Err(field.invalid("this needs a value"));
            }
        }

        match noun.one_of {
            [first, ..] if self.is_new && !noun.one_of.iter().any(|field| input.has(field)) => {
                Err(Error::invalid(first, format!("one of `{}` needs a value", noun.one_of.join("`, `"))))
            }
            _ => Ok(()),
        }
    }

    /// A credential that stays follows its upstream to another host.
    fn warn_of_new_receiver(&mut self) {
        let Some(field) = self.noun.field("url").or(self.noun.field("upstream")) else { return };
        let is_kept = self.noun.kind == Kind::Service && !self.input.changes("secret");
        let Some(secret) = self.wanted("secret").pop().filter(|_| is_kept) else { return };

        // A weight may follow the port.
        let origin = |url: &String| upstream::split(url).0.split('=').next().unwrap_or_default().to_owned();
        for field in [field].into_iter().chain(self.noun.field("standby")) {
            let before: Vec<_> = self.get(field).unwrap_or_default().iter().map(origin).collect();
            if let Some(new) = self.input.list(field.name).iter().map(origin).find(|new| !before.contains(new)) {
                self.warn(field.name, format!("the Secret `{secret}` now goes to `{new}`"));
            }
        }
    }

    fn into_outcome(mut self) -> Result<Outcome, Error> {
        let mut wanted = self.parse(self.noun.kind, &self.manifest)?;
        if let Some(stored) = &self.stored {
            service::keep_exposure(stored, &mut wanted)?;
        }

        let writes = &mut self.outcome.writes;
        let has_data = |write: &&Write| write.wanted.as_ref().is_some_and(|object| object.kind().has_data());
        let place = writes.iter().take_while(has_data).count();
        writes.insert(place, Write { stored: self.stored.map(|stored| *stored), wanted: Some(wanted) });
        Ok(self.outcome)
    }

    pub(crate) fn parse(&self, kind: Kind, manifest: &Value) -> Result<Object, Error> {
        manifest::from_json(kind, manifest).map_err(|errors| {
            let field = errors.iter().find_map(|error| self.noun.field_at(&error.path));
            let messages: Vec<_> = errors.iter().map(|error| format!("{}: {}", error.path, error.message)).collect();
            Error::invalid(field.map_or("", |field| field.name), messages.join("; "))
        })
    }

    /// Stores the content, and returns its name. Only what was made for this field is replaced, since others may use the rest.
    fn upload(&mut self, field: &Field, kind: Kind, content: &[u8]) -> Result<String, Error> {
        let namespace = self.namespace().and_then(|namespace| self.related(Kind::Namespace, namespace));
        let name = self.data_name(field, namespace.and_then(Team::of).is_some());
        let stored = self.related(kind, &name).cloned();
        if stored.is_some() && !self.get(field).unwrap_or_default().contains(&name) {
            let noun = kind.name().to_ascii_lowercase();
            let advice = format!(
                "pass `--{} {name}` to use it, and run `octeliumctl set {noun} {name} --file PATH` to replace its value",
                field.name
            );
            return Err(Error::new(Cause::Taken, field.name, format!("{kind} `{name}` exists already")).advise(advice));
        }

        if stored.is_some() {
            self.warn(field.name, format!("anything else that names the {kind} `{name}` gets its new value too"));
        }

        let mut wanted = match &stored {
            Some(stored) => portable::object(stored),
            None => self.parse(kind, &json!({ "metadata": { "name": name }, "spec": {} }))?,
        };
        let bytes = text::plain(content.to_vec());
        match &mut wanted {
            Object::Secret(it) => it.data = Some(secret::Data { r#type: Some(secret::data::Type::ValueBytes(bytes)) }),
            Object::Config(it) => it.data = Some(config::Data { r#type: Some(config::data::Type::ValueBytes(bytes)) }),
            _ => {}
        }
        self.outcome.writes.push(Write { stored, wanted: Some(wanted) });
        Ok(name)
    }

    /// Only a team's Secrets and Configs have a Namespace.
    fn data_name(&self, field: &Field, is_in_team: bool) -> String {
        let resource = self.resource_name();
        let resource = resource.strip_suffix(".default").unwrap_or(resource);
        let stem = if self.noun.is_part() { format!("{}-{resource}", self.part_label()) } else { resource.to_owned() };
        let derived = if is_in_team { Derived::of(&stem) } else { Derived::new(&stem) };
        derived.with(field.suffix)
    }

    /// A part's name as it can stand in that of a resource. A route's is its path.
    fn part_label(&self) -> String {
        if !self.name.starts_with('/') {
            return self.name.clone();
        }
        let words = self.name.split(|sign: char| !sign.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
        Vec::from_iter(["route"].into_iter().chain(words)).join("-").to_ascii_lowercase()
    }

    fn namespace(&self) -> Option<&str> {
        name::suffix(self.resource_name()).filter(|namespace| *namespace != name::DEFAULT_NAMESPACE)
    }

    fn list_path(&self) -> String {
        self.noun.part.map(|part| (part.list)(&self.manifest)).unwrap_or_default()
    }

    pub(crate) fn resource_name(&self) -> &str {
        json::text(&self.manifest["metadata"]["name"])
    }

    pub(crate) fn related(&self, kind: Kind, name: &str) -> Option<&Object> {
        self.context.related.iter().find(|object| object.kind() == kind && object.name() == name)
    }

    /// In a Service's item, a path that begins with `spec` still starts at the Service.
    fn full_path(&self, path: &str) -> String {
        if path.starts_with("spec") { path.to_owned() } else { [&self.prefix, path].concat() }
    }

    pub(crate) fn at(&self, path: &str) -> &Value {
        json::get(&self.manifest, &self.full_path(path))
    }

    pub(crate) fn items(&self, path: &str) -> &[Value] {
        json::items(self.at(path))
    }

    pub(crate) fn put(&mut self, path: &str, value: Value) {
        let path = self.full_path(path);
        json::put(&mut self.manifest, &path, value);
    }

    pub(crate) fn edit_list(&mut self, path: &str, edit: &mut dyn FnMut(&mut Vec<Value>)) {
        let mut items = self.items(path).to_vec();
        edit(&mut items);
        self.put(path, items.into());
    }

    /// The values that a field is to have: the new ones, or else the stored ones.
    pub(crate) fn wanted(&self, field: &str) -> Vec<String> {
        self.input.values.get(field).cloned().or_else(|| self.get(self.noun.field(field)?)).unwrap_or_default()
    }

    pub(crate) fn changes_any(&self, fields: &[&str]) -> bool {
        fields.iter().any(|field| self.input.changes(field))
    }

    /// Fails for an item that makes no sense without a stored Service.
    pub(crate) fn require_service(&self) -> Result<(), Error> {
        match self.stored {
            Some(_) => Ok(()),
            None => Err(Error::new(Cause::Missing, "", format!("there is no Service `{}`", self.resource_name()))),
        }
    }

    /// Fails unless the field `secret` has a value. The command line then asks for one.
    pub(crate) fn require_secret(&self, meaning: &str) -> Result<(), Error> {
        let cause = if self.is_new { Cause::Missing } else { Cause::Invalid };
        match self.wanted("secret").is_empty() {
            true => Err(Error::new(cause, "secret", format!("the {meaning} is missing"))),
            false => Ok(()),
        }
    }

    pub(crate) fn warn(&mut self, field: &'static str, message: String) {
        self.outcome.warnings.push(Warning { field, message, lifts_limit: false });
    }

    pub(crate) fn lift(&mut self, field: &'static str, message: String) {
        self.outcome.warnings.push(Warning { field, message, lifts_limit: true });
    }
}
