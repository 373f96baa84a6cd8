//! The Kubernetes objects of a managed container. Pure functions.

use std::{collections::BTreeMap, sync::Arc};

use base64::{Engine, engine::general_purpose::STANDARD};
use octelium_api::container::{Probe, Volume, VolumeMount, env, probe, volume};
use octelium_control::containers::{Login, SecretValues, Workload, digest};
use serde_json::{Value, json};

use super::pod;
use crate::{APP, Error, INSTANCE_LABEL, MANAGED_BY_LABEL, NAME_LABEL};

/// Not `app.kubernetes.io/instance`, by which Argo CD may take an object for its own.
pub const RELEASE_LABEL: &str = "octelium.com/release";
/// The name of the container's objects.
pub const CONTAINER_LABEL: &str = "octelium.com/container";
/// Annotation: a digest of an object's `spec` as the gateway wrote it.
pub const RENDERED: &str = "octelium.com/rendered";
/// Annotation of a Deployment: the Service's `replicas` when it was written.
pub const REPLICAS: &str = "octelium.com/replicas";
/// Annotation of a Deployment: the Secrets that were made for it.
pub const SECRETS: &str = "octelium.com/secrets";
/// Annotation of a Deployment and its pods: [`SecretValues::revision`].
pub const REVISION: &str = "octelium.com/revision";
/// The container's name in its pod.
pub const CONTAINER: &str = "backend";

/// A pod that is deleted serves this long, so that every node learns of it, even across an election.
const DRAIN_SECONDS: u32 = 10;
/// Private and link-local networks, and the address of Azure's host services.
const PRIVATE_V4: [&str; 6] =
    ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "169.254.0.0/16", "168.63.129.16/32"];
const PRIVATE_V6: [&str; 2] = ["fc00::/7", "fe80::/10"];

/// All that the objects are made from.
pub struct Wanted {
    pub name: String,
    pub release: String,
    pub workload: Arc<Workload>,
    pub secrets: SecretValues,
    pub pod: pod::Settings,
    /// Why `secrets` and `pod` are empty. Only the NetworkPolicy is written then.
    pub error: Option<Error>,
    pub egress: Arc<[String]>,
}

impl Wanted {
    pub fn network_policy(&self) -> Value {
        let mut reachable = vec![
            json!({ "ipBlock": { "cidr": "0.0.0.0/0", "except": PRIVATE_V4 } }),
            json!({ "ipBlock": { "cidr": "::/0", "except": PRIVATE_V6 } }),
        ];
        reachable.extend(self.egress.iter().map(|cidr| json!({ "ipBlock": { "cidr": cidr } })));
        let gateway = json!({ "podSelector": { "matchLabels": { NAME_LABEL: APP, INSTANCE_LABEL: self.release } } });
        // The resolver may be a Service, its pods, the node or a link-local address. Only a rule without `to` covers all.
        let dns = json!({ "ports": [{ "protocol": "UDP", "port": 53 }, { "protocol": "TCP", "port": 53 }] });
        let spec = json!({
            "podSelector": { "matchLabels": self.selector() },
            "policyTypes": ["Ingress", "Egress"],
            "ingress": [{ "from": [gateway] }],
            "egress": [dns, { "to": reachable }],
        });
        self.object("networking.k8s.io/v1", "NetworkPolicy", spec)
    }

    pub fn service(&self) -> Value {
        let port = self.workload.container.port;
        let ports = json!([{ "name": "upstream", "protocol": "TCP", "port": port, "targetPort": port }]);
        self.object("v1", "Service", json!({ "selector": self.selector(), "ports": ports }))
    }

    /// One pod may always go, so that a single replica doesn't block a drain.
    pub fn disruption_budget(&self) -> Value {
        let selector = json!({ "matchLabels": self.selector() });
        let spec = json!({ "selector": selector, "maxUnavailable": 1, "unhealthyPodEvictionPolicy": "AlwaysAllow" });
        self.object("policy/v1", "PodDisruptionBudget", spec)
    }

    /// The Secrets for the environment and for the registry, by name; `None` where none is needed.
    pub fn secrets(&self) -> [(String, Option<Value>); 2] {
        let SecretValues { variables, login, .. } = &self.secrets;
        let entries = variables.iter().map(|(name, value)| (secret_key(name), STANDARD.encode(value.as_bytes())));
        let environment = (!variables.is_empty()).then(|| entries.collect::<Value>());
        let pull = login.as_ref().map(|Login { server, username, password }| {
            let config = json!({ "auths": { server: { "username": username, "password": password.as_str() } } });
            json!({ ".dockerconfigjson": STANDARD.encode(config.to_string()) })
        });
        let both =
            [(self.env_secret(), "Opaque", environment), (self.pull_secret(), "kubernetes.io/dockerconfigjson", pull)];
        both.map(|(name, kind, data)| {
            let metadata = json!({ "name": name, "labels": self.labels() });
            let secret =
                |data| json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": kind, "data": data });
            (name, data.map(secret))
        })
    }

    /// Without `replicas`.
    pub fn deployment(&self) -> Value {
        // A volume may be attached to one machine at a time, and a new pod would then wait for the old one for ever.
        let (surge, unavailable) = if self.claims().next().is_some() { ("0%", 1) } else { ("25%", 0) };
        let spec = json!({
            "selector": { "matchLabels": self.selector() },
            "revisionHistoryLimit": 2,
            "strategy": { "type": "RollingUpdate", "rollingUpdate": { "maxSurge": surge, "maxUnavailable": unavailable } },
            "template": {
                "metadata": { "labels": self.labels(), "annotations": { REVISION: self.secrets.revision } },
                "spec": self.pod(),
            },
        });
        let mut deployment = self.object("apps/v1", "Deployment", spec);
        deployment["metadata"]["annotations"][REVISION] = self.secrets.revision.as_str().into();
        let secrets: Vec<_> = self.secrets().into_iter().filter_map(|(name, secret)| secret.and(Some(name))).collect();
        deployment["metadata"]["annotations"][SECRETS] = secrets.join(",").into();
        deployment
    }

    pub fn claims(&self) -> impl Iterator<Item = &str> {
        self.workload.container.volumes.iter().filter_map(|volume| match &volume.r#type {
            Some(volume::Type::PersistentVolumeClaim(claim)) => Some(claim.name.as_str()),
            _ => None,
        })
    }

    fn pod(&self) -> Value {
        let user = self.workload.user();
        let own_secret = self.secrets.login.as_ref().map(|_| self.pull_secret());
        let pull_secrets = own_secret.iter().chain(&self.pod.pull_secrets).map(|name| json!({ "name": name }));
        json!({
            "serviceAccountName": self.pod.service_account,
            // A ServiceAccount that was chosen decides this itself.
            "automountServiceAccountToken": self.pod.service_account.is_empty().then_some(false),
            "nodeSelector": self.pod.node_selector,
            "tolerations": self.pod.tolerations,
            "topologySpreadConstraints": [{
                "topologyKey": "kubernetes.io/hostname",
                "maxSkew": 1,
                "whenUnsatisfiable": "ScheduleAnyway",
                "labelSelector": { "matchLabels": self.selector() },
                // The pods that a rollout replaces don't count.
                "matchLabelKeys": ["pod-template-hash"],
            }],
            "enableServiceLinks": false,
            "terminationGracePeriodSeconds": DRAIN_SECONDS + 30,
            "imagePullSecrets": pull_secrets.collect::<Value>(),
            "securityContext": {
                "runAsNonRoot": user.and(Some(true)),
                "runAsUser": user,
                "runAsGroup": user,
                "fsGroup": user,
                "fsGroupChangePolicy": "OnRootMismatch",
                "seccompProfile": { "type": "RuntimeDefault" },
                "sysctls": [{ "name": "net.ipv4.ip_unprivileged_port_start", "value": "1" }],
            },
            "volumes": self.workload.container.volumes.iter().map(volume).collect::<Value>(),
            "containers": [self.container()],
        })
    }

    fn container(&self) -> Value {
        let (workload, container) = (&self.workload, &self.workload.container);
        let variables = workload.variables().into_iter().map(|(name, source)| match source {
            env::Type::Value(value) => json!({ "name": name, "value": literal(value) }),
            _ => {
                let entry = json!({ "name": self.env_secret(), "key": secret_key(name) });
                json!({ "name": name, "valueFrom": { "secretKeyRef": entry } })
            }
        });
        let mounts = container.volume_mounts.iter().map(|VolumeMount { name, mount_path, sub_path, read_only }| {
            json!({ "name": name, "mountPath": mount_path, "subPath": sub_path, "readOnly": read_only })
        });
        json!({
            "name": CONTAINER,
            "image": container.image,
            "command": container.command.iter().map(|word| literal(word)).collect::<Value>(),
            "args": container.args.iter().map(|word| literal(word)).collect::<Value>(),
            "env": variables.collect::<Value>(),
            "ports": [{ "containerPort": container.port, "protocol": "TCP" }],
            "resources": self.pod.resources,
            "volumeMounts": mounts.collect::<Value>(),
            "readinessProbe": probe(&workload.readiness_probe()),
            "livenessProbe": container.liveness_probe.as_ref().map(probe),
            "lifecycle": { "preStop": { "sleep": { "seconds": DRAIN_SECONDS } } },
            "securityContext": {
                "allowPrivilegeEscalation": false,
                "readOnlyRootFilesystem": workload.is_read_only(),
                "capabilities": { "drop": ["ALL"], "add": workload.capabilities() },
            },
        })
    }

    fn object(&self, api_version: &str, kind: &str, mut spec: Value) -> Value {
        prune(&mut spec);
        let annotations = json!({ RENDERED: digest([spec.to_string()]) });
        let metadata = json!({ "name": self.name, "labels": self.labels(), "annotations": annotations });
        json!({ "apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec })
    }

    fn selector(&self) -> Value {
        json!({ CONTAINER_LABEL: self.name })
    }

    fn labels(&self) -> BTreeMap<&str, &str> {
        let (service, namespace) = octelium_api::name::split_service(&self.workload.service);
        BTreeMap::from([
            (MANAGED_BY_LABEL, APP),
            (RELEASE_LABEL, &self.release),
            (CONTAINER_LABEL, &self.name),
            ("octelium.com/svc", service),
            ("octelium.com/namespace", namespace),
        ])
    }

    fn env_secret(&self) -> String {
        format!("{}-env", self.name)
    }

    fn pull_secret(&self) -> String {
        format!("{}-pull", self.name)
    }
}

/// A variable's name may have characters that a key can't.
fn secret_key(variable: &str) -> String {
    let is_plain = variable.len() <= 253 && variable.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    if is_plain { variable.to_owned() } else { format!("x-{}", digest([variable])) }
}

/// Kubernetes would replace `$(NAME)` and `$$`.
fn literal(text: &str) -> String {
    if text.contains("$(") || text.contains("$$") { text.replace('$', "$$") } else { text.to_owned() }
}

fn volume(Volume { name, r#type }: &Volume) -> Value {
    match r#type {
        Some(volume::Type::PersistentVolumeClaim(claim)) => {
            json!({ "name": name, "persistentVolumeClaim": { "claimName": claim.name } })
        }
        Some(volume::Type::EmptyDir(empty)) if empty.size_limit_megabytes > 0 => {
            json!({ "name": name, "emptyDir": { "sizeLimit": format!("{}Mi", empty.size_limit_megabytes) } })
        }
        _ => json!({ "name": name, "emptyDir": {} }),
    }
}

fn probe(probe: &Probe) -> Value {
    let (kind, handler) = match &probe.r#type {
        Some(probe::Type::HttpGet(get)) => ("httpGet", json!({ "path": get.path, "port": get.port })),
        Some(probe::Type::TcpSocket(socket)) => ("tcpSocket", json!({ "port": socket.port })),
        Some(probe::Type::Grpc(grpc)) => ("grpc", json!({ "port": grpc.port })),
        None => return Value::Null,
    };
    let set = |number: i32| (number > 0).then_some(number);
    json!({
        kind: handler,
        "initialDelaySeconds": set(probe.initial_delay_seconds),
        "timeoutSeconds": set(probe.timeout_seconds),
        "periodSeconds": set(probe.period_seconds),
        "successThreshold": set(probe.success_threshold),
        "failureThreshold": set(probe.failure_threshold),
    })
}

/// Removes members that are null, empty lists or empty text. Server-side apply would claim them.
fn prune(value: &mut Value) {
    match value {
        Value::Object(members) => {
            members.retain(|_, member| !member.is_null() && member != "" && *member != json!([]));
            // The label that a selector asks for may be empty.
            members.iter_mut().filter(|(name, _)| *name != "nodeSelector").for_each(|(_, member)| prune(member));
        }
        Value::Array(items) => items.iter_mut().for_each(prune),
        _ => {}
    }
}
