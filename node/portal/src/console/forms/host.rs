//! The new or existing Service to which a form adds a provider or an MCP server.

use octelium_api::{
    Object,
    core::{ListServiceOptions, Service, service::spec::Mode},
    meta::{CommonListOptions, ObjectReference},
    name, portable,
};
use octelium_nouns::{Draft, Outcome, SERVICE, Write};
use octelium_tokens::browser::origin_of;

use super::{
    access::{self, Audience},
    described,
    field::Field,
    guided::Guided,
    page::{Form, Paths},
    place::Place,
};
use crate::{
    console::{Console, api, apply, lists, owner::Owner},
    words,
};

const SERVICES_MAX: u32 = 50;

pub struct Host<'s> {
    pub name: String,
    /// `None` for a new one.
    pub stored: Option<&'s Object>,
    version: String,
    audience: Audience,
}

impl<'s> Host<'s> {
    /// Adds the fields `service`, `name` and `access`. `things` is what callers find there, and `usual` the name of the first such Service.
    pub async fn choose(form: &mut Form<'_>, place: &Place, services: &'s [Object], things: &str, usual: &str) -> Self {
        let mut choices: Vec<_> = services.iter().map(|it| (it.name(), words::service(it.name()))).collect();
        choices.push(("", "A new Service"));
        let hint = format!("A Service is the address at which callers find {things}.");
        let chosen = form.add(Field::select("service", "Add it to", choices).hint(&hint));
        let field = place.name_field("Name of a new Service", usual).conditional();
        let new_name = form.add(field.value(if services.is_empty() { usual } else { "" }));
        let hint = match services.is_empty() {
            true => "You can change this later, on the Service's page.".to_owned(),
            false => format!(
                "At a Service that exists, your choice covers only these {things}, and keeps all others from them."
            ),
        };
        let audience = access::add_audience(form, place, !services.is_empty(), &hint).await;
        let mut host = Self { name: place.name(&new_name), stored: None, version: String::new(), audience };
        for service in services {
            let version = form.add_version(service);
            if service.name() == chosen {
                host = Self { name: chosen.clone(), stored: Some(service), version, ..host };
            }
        }
        if host.name.is_empty() {
            form.refuse("name", "fill this in");
        }
        host
    }

    /// Adds the noun's other fields, and the changes that give the Service this provider or server. The first of `paths` is for a new
    /// Service's name.
    pub async fn add(&self, form: &mut Form<'_>, mut guided: Guided, part: &str, paths: Paths, of_secret: Paths) {
        let noun = guided.noun;
        let added = Draft::new_part(noun, &self.name, self.stored, part);
        // A form that is sent again finds its own part, and must yield the same changes.
        let existing = self.stored.and_then(|stored| Draft::open_part(noun, stored, part).ok());
        let Some(mut draft) = added.as_ref().ok().cloned().or(existing) else { return };

        if self.stored.is_some() && !self.audience.is_inherited {
            self.check_everyone(form);
            self.audience.admit(&mut guided, &mut draft);
        }
        guided.advice = "add it to another Service, or to a new one";
        guided.omit(&["allow-everyone"]);
        guided.add_others(form, Draft::new(noun, part)).await;

        let Some(outcome) = Box::pin(guided.outcome(form, draft)).await else { return };
        if let Err(taken) = added
            && !self.is_repetition(&outcome)
        {
            return guided.refuse(form, &taken);
        }

        let service = outcome.own().clone();
        described::add_warnings(form, outcome.warnings);
        for secret in outcome.writes.into_iter().take_while(|write| write.wanted.as_ref() != Some(&service)) {
            form.write(secret, of_secret);
        }
        match self.stored {
            Some(stored) => form.update(stored, service, &self.version, &paths[1..]),
            None => Box::pin(self.create(form, &service, paths)).await,
        }
    }

    /// The callers of a new Service are its own, so that later providers or servers can inherit them.
    async fn create(&self, form: &mut Form<'_>, service: &Object, paths: Paths) {
        let mut guided = Guided::new(&SERVICE);
        let mut draft = Draft::open(&SERVICE, service);
        self.audience.admit(&mut guided, &mut draft);

        // The server's errors are still about the fields of the part.
        let noun = form.noun;
        let wanted = guided.outcome(form, draft).await.map(|outcome| outcome.own().clone());
        form.noun = noun;
        form.write(Write { stored: None, wanted }, paths);
    }

    /// Whether it leaves the Service as it is, and the server refuses it unless this same form has made that change.
    fn is_repetition(&self, outcome: &Outcome) -> bool {
        let has_secret = outcome.writes.len() > 1;
        self.stored.is_some_and(|stored| {
            portable::object(outcome.own()) == portable::object(stored)
                && (has_secret || self.version != apply::version(stored))
        })
    }

    /// Where a Service's list bounds its Policies, the form doesn't open a part of it to everyone either.
    fn check_everyone(&self, form: &mut Form<'_>) {
        let Some(Object::Service(Service { spec: Some(spec), .. })) = self.stored else { return };
        let has_list = spec.allow.as_ref().is_some_and(|allow| !allow.logged_in);
        if self.audience.is_everyone() && has_list && form.console.logins.edition().allow_bounds_policies() {
            let message = "this Service admits only listed callers; choose a Group or a new Service, or first open all of it under “Who may use it” on its page";
            form.refuse("access", message);
        }
    }

    pub fn origin(&self, console: &Console) -> String {
        let around = &console.surroundings;
        origin_of(&name::hosts(&self.name, &around.domain).public_fqdn, &around.origin)
    }
}

/// The Services of a mode in this place. The one that is `wanted` comes first, and those that are maintained elsewhere last.
pub(crate) async fn services(console: &Console, place: &Place, mode: Mode, wanted: &str) -> Vec<Object> {
    let mut all = list(console, &place.team, mode, wanted).await;
    all.retain(|service| place.has(service.name()));
    all.sort_by_key(|service| (words::service(service.name()) != words::service(wanted), Owner::of(service).is_some()));
    all
}

/// The first Services of a mode, in one Namespace unless that is empty.
pub(crate) async fn list(console: &Console, namespace: &str, mode: Mode, wanted: &str) -> Vec<Object> {
    let request = ListServiceOptions {
        common: Some(CommonListOptions {
            items_per_page: SERVICES_MAX,
            order_by: Some(lists::BY_NAME),
            ..Default::default()
        }),
        namespace_ref: (!namespace.is_empty())
            .then(|| ObjectReference { name: namespace.to_owned(), ..Default::default() }),
        search: words::service(wanted).to_owned(),
        mode: mode.into(),
        ..Default::default()
    };
    let list = console.read(api::LIST_SERVICE, request).await.unwrap_or_default();
    list.items.into_iter().map(Object::from).collect()
}
