//! Teams: `ann` owns `payments` and `vic` views it, `bea` owns `search`.

mod apis;
mod command_line;
mod confinement;
mod isolation;
mod money;
mod reports;
mod rights;
mod rules;

use std::fmt::Debug;

use octelium_api::core::{GenerateCredentialTokenRequest, credential_token};
use serde_json::{Value, json};
use tonic::Status;

use crate::support::{
    api::{Api, violations},
    cluster::Cluster,
    llm::{person, with},
    manifest::{merge, only, resource, rule, service, text, workload},
    upstream::Upstream,
};

/// A cluster with the two teams, each of which may reach its own upstream.
pub struct Teams {
    pub cluster: Cluster,
    pub ann: Api,
    pub vic: Api,
    pub bea: Api,
    /// The access tokens of the three.
    pub tokens: [String; 3],
    pub payments: Upstream,
    pub search: Upstream,
}

impl Teams {
    pub async fn start() -> Self {
        Self::on(Cluster::start().await).await
    }

    pub async fn on(cluster: Cluster) -> Self {
        let (payments, search) = (Upstream::ok().await, Upstream::ok().await);
        let mut tokens = <[String; 3]>::default();
        for (token, (name, group)) in
            tokens.iter_mut().zip([("ann", "payments-leads"), ("vic", "payments"), ("bea", "search-leads")])
        {
            *token = person(&cluster.api, name, &[group]).await;
        }
        let [ann, vic, bea] = tokens.each_ref().map(|token| cluster.api.with(token));
        let teams = Self { cluster, ann, vic, bea, tokens, payments, search };
        teams.cluster.api.apply(&[team("search", json!({ "upstreams": [teams.search.address] }))]).await;
        teams.permit(json!({})).await;
        teams
    }

    /// Sets what `payments` is permitted besides its upstream. Returns the warnings.
    pub async fn permit(&self, more: Value) -> Vec<String> {
        let settings =
            with(json!({ "viewers": { "groups": ["payments"] }, "upstreams": [self.payments.address] }), more);
        self.cluster.api.apply(&[team("payments", settings)]).await.results.remove(0).warnings
    }

    /// `orders.payments`, which every Session may call. `more` is laid over its spec.
    pub fn orders(&self, more: Value) -> Value {
        open_service("orders.payments", &self.payments.url(), more)
    }
}

/// A Namespace that the Group `NAME-leads` owns.
pub fn team(name: &str, more: Value) -> Value {
    resource(
        "Namespace",
        name,
        json!({ "team": with(json!({ "owners": { "groups": [format!("{name}-leads")] } }), more) }),
    )
}

pub fn open_service(name: &str, url: &str, more: Value) -> Value {
    let mut open = service(name, url, only(&[rule("ALLOW", "true")]));
    merge(&mut open["spec"], more);
    open
}

/// Makes a User and an API key of this name, and returns the key. `more` is laid over the key's spec.
pub async fn key(api: &Api, name: &str, more: Value) -> Result<String, Status> {
    let end = prost_types::Timestamp { seconds: crate::support::api::soon_over().seconds + 86_400, nanos: 0 };
    let spec = with(json!({ "type": "API_KEY", "user": name, "expiresAt": end.to_string() }), more);
    api.try_apply(&text(&[workload(name), resource("Credential", name, spec)])).await?;
    token(api, name).await
}

pub async fn token(api: &Api, key: &str) -> Result<String, Status> {
    let credential_ref = Some(octelium_api::meta::ObjectReference { name: key.to_owned(), ..Default::default() });
    match api
        .core()
        .generate_credential_token(GenerateCredentialTokenRequest { credential_ref })
        .await?
        .into_inner()
        .r#type
    {
        Some(credential_token::Type::AccessToken(token)) => Ok(token.access_token),
        other => panic!("{other:?}"),
    }
}

/// Asserts that the document is refused for this field alone, and returns the message.
pub async fn invalid(api: &Api, document: &Value, field: &str) -> String {
    let status = api.try_apply(&document.to_string()).await.expect_err(field);
    let mut found = violations(&status);
    assert_eq!(
        found.iter().map(|(path, _)| path.as_str()).collect::<Vec<_>>(),
        [format!("changes[0].{field}")],
        "{status:?}"
    );
    found.remove(0).1
}

#[track_caller]
pub fn denied<T: Debug>(result: Result<T, Status>, part: &str) -> String {
    let status = result.unwrap_err();
    assert!(status.code() == tonic::Code::PermissionDenied && status.message().contains(part), "{part}: {status:?}");
    status.message().to_owned()
}
