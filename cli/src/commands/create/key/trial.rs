//! Asks the cluster whether a key can use what its scope names. Samples may differ from real requests, so a denial is only a warning.

use octelium_api::{
    Object,
    control::{
        ExplainRequestRequest, Explanation, ListAccessRequest, SampleCaller, SampleRequest, explanation::Verdict,
    },
    core::{Service, credential::Spec},
    mcp,
    scope::Lists,
};

use crate::{
    commands::create::model_service::serves_models,
    exit::{self, Exit},
    output,
    session::Cluster,
};

/// The most names of each list that are tried.
const NAMES_MAX: usize = 32;

/// A stored key.
pub struct Trial<'a> {
    pub name: &'a str,
    /// With its scope as data.
    pub spec: &'a Spec,
    /// Those of its Services that the caller may read.
    pub known: &'a [Object],
}

/// Whether it is a Service with MCP tools.
pub fn serves_tools(object: &Object) -> bool {
    matches!(object, Object::Service(Service { spec: Some(spec), .. }) if mcp::is_served(spec))
}

fn exact(names: &[String]) -> impl Iterator<Item = &String> {
    names.iter().filter(|name| !name.ends_with('*')).take(NAMES_MAX)
}

impl Trial<'_> {
    /// Warns of those of the names that the key can't call.
    ///
    /// # Errors
    /// If its Services lack a model. A team's owner learns that of a shared Service in no other way.
    pub async fn run(&self, cluster: &mut Cluster, names: Lists<'_>) -> anyhow::Result<()> {
        for service in exact(names.services) {
            if Box::pin(self.lacks_access(cluster, service)).await {
                let user = &self.spec.user;
                output::warning(&format!(
                    "User `{user}` can't call Service `{service}`, so neither can the key: a scope only narrows"
                ));
            }
        }

        for tool in exact(names.tools) {
            let sample = SampleRequest { tool: tool.clone(), ..SampleRequest::default() };
            if let Some(failure) = Box::pin(self.failures(cluster, serves_tools, sample)).await.first() {
                output::warning(&format!("a call to `{tool}` with this key would fail. {}", failure.summary));
            }
        }

        for model in exact(names.models) {
            let sample = SampleRequest { model: model.clone(), ..SampleRequest::default() };
            let failures = Box::pin(self.failures(cluster, serves_models, sample)).await;
            if let Some(failure) = failures.iter().find(|failure| failure.code != "MODEL_UNKNOWN") {
                output::warning(&format!("a call to `{model}` with this key would fail. {}", failure.summary));
            } else if !failures.is_empty() {
                let text =
                    format!("there is no model `{model}` at Service `{}`", self.services(serves_models).join("` or `"));
                return Err(exit::Error::new(Exit::NotFound, text).into());
            }
        }
        Ok(())
    }

    /// The Services of its scope, without those that are known not to serve this.
    pub fn services(&self, serves: fn(&Object) -> bool) -> Vec<&str> {
        let names = self.spec.scope.iter().flat_map(|scope| &scope.services).map(String::as_str);
        names.filter(|name| self.known.iter().find(|it| it.name() == *name).is_none_or(serves)).collect()
    }

    /// Why the request fails at each of them. Empty if it may pass at one.
    async fn failures(
        &self,
        cluster: &mut Cluster,
        serves: fn(&Object) -> bool,
        sample: SampleRequest,
    ) -> Vec<Explanation> {
        let mut failures = Vec::new();
        for service in self.services(serves) {
            let request = ExplainRequestRequest {
                caller: Some(SampleCaller { key: self.name.to_owned(), ..SampleCaller::default() }),
                request: Some(SampleRequest { url: service.to_owned(), ..sample.clone() }),
            };
            match cluster.control(async |control| control.explain_request(request.clone()).await).await {
                Ok(explained) if matches!(explained.verdict(), Verdict::Denied | Verdict::Refused) => {
                    failures.push(explained)
                }
                _ => return Vec::new(),
            }
        }
        failures
    }

    /// Whether the key relies on its User's access to the Service, and a review finds none.
    async fn lacks_access(&self, cluster: &mut Cluster, service: &String) -> bool {
        let is_anonymous =
            |it: &Object| matches!(it, Object::Service(Service { spec: Some(spec), .. }) if spec.is_anonymous);
        let is_open = self.known.iter().any(|it| it.name() == service && is_anonymous(it));
        if is_open || self.spec.grants.contains(service) || self.spec.authorization.is_some() {
            return false;
        }

        let request =
            ListAccessRequest { service: service.clone(), user: self.spec.user.clone(), ..Default::default() };
        let Ok(review) = cluster.control(async |control| control.list_access(request.clone()).await).await else {
            return false;
        };
        let mut grants = review.holders.iter().flat_map(|holder| &holder.grants);
        review.next_page_token.is_empty() && grants.all(|grant| !grant.through.is_empty())
    }
}
