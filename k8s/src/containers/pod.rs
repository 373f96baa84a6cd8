//! Where, as whom and with which resources the pods of a container run: what its Service says, or else the chart.

use std::time::UNIX_EPOCH;

use kube::{ResourceExt, api::DynamicObject};
use octelium_api::{
    Kind, Object,
    container::{self, Container, ImagePullSecret, Toleration},
    manifest, validate,
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::resources::{self, Range};
use crate::{Error, secrets::Secrets};

/// Annotation of the release's StatefulSet: [`ChartValues`] as JSON. Unlike a setting of each node, it is the same for
/// every leader during a rollout, and changing it restarts no gateway.
const CHART_VALUES: &str = "octelium.com/containers";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ChartValues {
    defaults: serde_json::Map<String, Value>,
    service_accounts: Vec<String>,
}

/// What the release's StatefulSet says about all managed pods.
#[derive(Default, PartialEq)]
pub struct Rules {
    defaults: Container,
    /// Those that a Service may name, beside the default.
    service_accounts: Vec<String>,
    gateway_account: String,
}

impl Rules {
    pub fn read(set: &DynamicObject) -> Result<Self, Error> {
        let invalid = |cause: String| {
            Error::new(400, "InvalidDefaults", format!("the chart's `containers.defaults` are invalid: {cause}"))
        };
        let values = set.annotations().get(CHART_VALUES).map(|text| serde_json::from_str(text)).transpose();
        let values: ChartValues = values.map_err(|error| invalid(error.to_string()))?.unwrap_or_default();
        let account = set.data["spec"]["template"]["spec"]["serviceAccountName"].as_str();
        Ok(Self {
            defaults: read_defaults(values.defaults.into()).map_err(invalid)?,
            service_accounts: values.service_accounts,
            gateway_account: account.unwrap_or("default").to_owned(),
        })
    }

    /// The members of the pod's `spec` that these rules have a say in, and the `resources` of its container.
    pub fn settings(&self, own: &Container, ranges: &[[Range; 3]]) -> Settings {
        let of = |is_unset: fn(&Container) -> bool| if is_unset(own) { &self.defaults } else { own };
        let selector = &of(|it| it.node_selector.is_empty()).node_selector;
        let pull_secrets = &of(|it| it.image_pull_secrets.is_empty()).image_pull_secrets;
        Settings {
            resources: resources::render(own, &self.defaults, ranges),
            node_selector: json!(Some(selector).filter(|selector| !selector.is_empty())),
            tolerations: of(|it| it.tolerations.is_empty()).tolerations.iter().map(toleration).collect(),
            service_account: of(|it| it.service_account_name.is_empty()).service_account_name.clone(),
            pull_secrets: pull_secrets.iter().map(|ImagePullSecret { name }| name.clone()).collect(),
        }
    }

    /// Whether the Service may use the ServiceAccount and the pull Secrets that it names; `None` until those are read.
    pub fn check(&self, own: &Container, secrets: &Secrets) -> Option<Result<(), Error>> {
        let default = &self.defaults.service_account_name;
        let account = if own.service_account_name.is_empty() { default } else { &own.service_account_name };
        let refuse =
            |why| Some(Err(Error::new(403, "ServiceAccountRefused", format!("ServiceAccount `{account}` {why}"))));
        if !account.is_empty() && *account == self.gateway_account {
            return refuse("is the gateway's own: use another one");
        }
        if account != default && !self.service_accounts.contains(account) {
            return refuse("is not allowed: add it to the chart's `containers.serviceAccounts`");
        }
        // The chart's defaults may include a Secret that the gateway pulls its own image with.
        for secret in own.image_pull_secrets.iter().filter(|it| !self.defaults.image_pull_secrets.contains(it)) {
            let older = secrets.get(&secret.name, ".dockercfg")?;
            if let (Err(error), Err(_)) = (secrets.get(&secret.name, ".dockerconfigjson")?, older) {
                return Some(Err(error));
            }
        }
        Some(Ok(()))
    }
}

/// See [`Rules::settings`].
#[derive(Default, PartialEq)]
pub struct Settings {
    pub resources: Value,
    pub node_selector: Value,
    pub tolerations: Value,
    pub service_account: String,
    pub pull_secrets: Vec<String>,
}

impl Settings {
    /// The revision of pods with these settings. It stays as it is unless the chart or a LimitRange changes them, so
    /// that an upgrade restarts no pod.
    pub fn revision(&self, own: &Container, revision: &str) -> String {
        if *self == Rules::default().settings(own, &[]) {
            return revision.to_owned();
        }
        let Self { resources, node_selector, tolerations, service_account, pull_secrets } = self;
        let settings = json!([resources, node_selector, tolerations, service_account, pull_secrets]);
        octelium_control::containers::digest([revision, &settings.to_string()])
    }
}

/// They are read and checked as the container of a Service.
fn read_defaults(mut defaults: Value) -> Result<Container, String> {
    (defaults["image"], defaults["port"]) = ("image".into(), 1.into());
    let spec = json!({ "mode": "HTTP", "config": { "upstream": { "container": defaults } } });
    let sentence =
        |path: &str, message: &str| format!("{}: {message}", path.split_once("container.").map_or(path, |it| it.1));
    let object = manifest::from_json(Kind::Service, &json!({ "metadata": { "name": "defaults" }, "spec": spec }));
    let object = object.map_err(|errors| sentence(&errors[0].path, &errors[0].message))?;
    if let Some(violation) = validate::check(&object, UNIX_EPOCH).first() {
        return Err(sentence(&violation.path, &violation.message));
    }
    let Object::Service(service) = object else { return Ok(Container::default()) };
    Ok(service.spec.iter().flat_map(container::all).next().map(|managed| managed.container).unwrap_or_default())
}

fn toleration(Toleration { key, operator, value, effect, toleration_seconds }: &Toleration) -> Value {
    json!({ "key": key, "operator": operator, "value": value, "effect": effect, "tolerationSeconds": toleration_seconds })
}
