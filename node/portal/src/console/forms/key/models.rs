//! Which models a key could call, and at which Services.

use octelium_api::{
    Kind, Object,
    compose::key::{add, services_in_words},
    core::service::spec::Mode,
    name,
    team::Team,
};
use octelium_nouns::{Ambiguity, Candidate};

use super::scope;
use crate::{
    console::{
        Console,
        forms::{described::Described, field::Field, host, page::Form},
    },
    words,
};

const SUGGESTIONS_MAX: usize = 300;

pub struct Models(Vec<Candidate>);

impl Models {
    /// Those of a team and its shares, or of the default Namespace. Another team's owners would see the prompts.
    pub async fn read(console: &Console, team: &str) -> Self {
        let namespace = if team.is_empty() { name::DEFAULT_NAMESPACE } else { team };
        let mut services = host::list(console, namespace, Mode::Llm, "").await;
        let stored = if team.is_empty() { None } else { console.find(Kind::Namespace, team).await };
        let Some(stored) = stored else { return Self::of(&services) };

        for share in Team::of(&stored).into_iter().flat_map(|team| &team.spec.shared_services) {
            services.extend(console.find(Kind::Service, &name::canonical_service(&share.name)).await);
        }
        Self(Candidate::of_team(&stored, &services))
    }

    fn of(services: &[Object]) -> Self {
        Self(services.iter().map(Candidate::of).collect())
    }

    pub fn offer(&self, field: Field) -> Field {
        let all = self.0.iter().flat_map(|it| it.models().iter().map(|model| (model, words::service(&it.name))));
        let mut entries: Vec<_> = all.filter(|(model, _)| *model != "*").collect();
        entries.sort_by_key(|(model, _)| model.ends_with('*'));
        field.choices(entries.into_iter().take(SUGGESTIONS_MAX))
    }

    /// The first model that none of them serves, and a hint at a similar one.
    fn missing<'m>(&self, models: &'m [String]) -> Option<(&'m str, String)> {
        let model = models.iter().find(|model| self.0.iter().all(|it| it.entry(model).is_none()))?;
        Some((model, Candidate::hint(&self.0, model)))
    }

    /// The Services of the models, for a visitor who has chosen none.
    pub fn services(&self, form: &mut Form<'_>, models: &[String]) -> Vec<String> {
        if let Some((model, hint)) = self.missing(models) {
            form.refuse("models", &format!("correct `{model}`, or choose its Service{hint}"));
        }

        let mut names = Vec::new();
        match Candidate::for_models(&self.0, models) {
            Ok(chosen) => add(&mut names, chosen.iter().map(|it| it.name.clone())),
            Err(Ambiguity { models, services }) => {
                let message =
                    format!("choose where to call `{}`: {}", models.join("`, `"), services_in_words(&services));
                form.refuse("services", &message);
            }
        }
        names
    }
}

/// Refuses the models that a key could never call at these Services, unless the visitor can't read them all.
pub(super) async fn check(form: &mut Form<'_>, field: &str, models: &[String], services: &[String]) {
    if models.is_empty() || services.is_empty() {
        return;
    }
    let known = scope::services(form, services).await;
    if known.len() < services.len() {
        return;
    }

    if let Some((model, hint)) = Models::of(&known).missing(models) {
        form.refuse(field, &format!("the key's Services have no model `{model}`{hint}"));
    }
}

/// The same for the models that a stored key gains, or for all if its Services change.
pub(crate) async fn check_change(form: &mut Form<'_>, key: &Described<'_>) {
    let before = key.stored("model");
    let mut models = key.wanted("model");
    models.retain(|model| key.input.changes("service") || !before.contains(model));
    check(form, "model", &models, &key.wanted("service")).await;
}
