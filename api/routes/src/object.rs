//! An object as it is kept: only what translations read.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
};

use serde::{Deserialize, de::IgnoredAny};
use serde_json::Value;

use crate::{
    Cluster, Key, Kind, backend_tls,
    context::Topic,
    core::{self, KeyPair},
    gateway::{class::Class, types as gateway},
    ingress,
    reference::Grant,
};

/// A Kubernetes object.
#[derive(Debug)]
pub struct Object {
    pub(crate) key: Key,
    pub(crate) uid: Box<str>,
    pub(crate) resource_version: Box<str>,
    /// RFC 3339 in UTC, so that older objects sort first.
    pub(crate) created_at: Box<str>,
    pub(crate) generation: i64,
    pub(crate) spec: Spec,
    /// Of all that other objects' translations can depend on.
    pub(crate) fingerprint: u64,
    /// As JSON text, which takes a tenth of the memory.
    status: Box<str>,
}

#[derive(Debug)]
pub(crate) enum Spec {
    GatewayClass(Box<Class>),
    Gateway(Box<gateway::Gateway>),
    ListenerSet(Box<gateway::ListenerSet>),
    /// As JSON text: there are thousands, and only its own translation reads it.
    Route(Box<str>),
    Grant(Box<Grant>),
    BackendTlsPolicy(Box<backend_tls::Policy>),
    RouteFilter(Box<Value>),
    Ingress(Box<ingress::Ingress>),
    IngressClass(Box<ingress::Class>),
    /// Its labels.
    Namespace(BTreeMap<String, String>),
    Service(core::Service),
    Secret(Box<Result<KeyPair, String>>),
    /// Its `ca.crt`.
    ConfigMap(Result<String, String>),
}

impl Object {
    /// `None` if it has no name. A malformed object is kept, and serves nothing.
    pub fn read(kind: Kind, json: &Value) -> Option<Self> {
        let (metadata, written) = (&json["metadata"], &json["spec"]);
        let name = metadata["name"].as_str().filter(|name| !name.is_empty())?;
        let spec = match kind {
            Kind::GatewayClass => Spec::GatewayClass(Box::new(Class::read(written))),
            Kind::Gateway => Spec::Gateway(Box::new(gateway::Gateway::read(written))),
            Kind::ListenerSet => Spec::ListenerSet(Box::new(gateway::ListenerSet::read(written))),
            Kind::HttpRoute | Kind::GrpcRoute => Spec::Route(written.to_string().into()),
            Kind::ReferenceGrant => Spec::Grant(Box::new(parse(written).unwrap_or_default())),
            Kind::BackendTlsPolicy => Spec::BackendTlsPolicy(Box::new(backend_tls::Policy::read(written))),
            Kind::RouteFilter => Spec::RouteFilter(Box::new(written.clone())),
            Kind::Ingress => Spec::Ingress(Box::new(ingress::Ingress::read(json))),
            Kind::IngressClass => Spec::IngressClass(Box::new(ingress::Class::read(json))),
            Kind::Namespace => Spec::Namespace(parse(&metadata["labels"]).unwrap_or_default()),
            Kind::Service => Spec::Service(core::Service::read(written)),
            Kind::Secret => Spec::Secret(Box::new(KeyPair::read(&json["data"]))),
            Kind::ConfigMap => Spec::ConfigMap(core::certificates(text(&json["data"]["ca.crt"]), "ca.crt")),
        };
        let identity = [&metadata["uid"], &metadata["creationTimestamp"], &metadata["generation"]];
        let fingerprint = match &spec {
            Spec::Namespace(labels) => hash(labels),
            Spec::Service(service) => hash(service),
            Spec::Secret(_) | Spec::ConfigMap(_) => hash(&json["data"]),
            Spec::Ingress(_) | Spec::IngressClass(_) => {
                hash((identity, written, &metadata["annotations"], &metadata["labels"]))
            }
            _ => hash((identity, written)),
        };
        let kept = |value: &Value| if kind.is_translated() { text(value).into() } else { Box::default() };
        Some(Self {
            key: Key::new(kind, text(&metadata["namespace"]), name),
            uid: kept(&metadata["uid"]),
            resource_version: kept(&metadata["resourceVersion"]),
            created_at: kept(&metadata["creationTimestamp"]),
            generation: metadata["generation"].as_i64().unwrap_or_default(),
            spec,
            fingerprint,
            status: if kind.is_translated() { json["status"].to_string().into() } else { Box::default() },
        })
    }

    /// Its kind, namespace and name.
    pub fn key(&self) -> &Key {
        &self.key
    }

    /// The status that the API server has; null if there is none.
    pub(crate) fn status(&self) -> Value {
        serde_json::from_str(&self.status).unwrap_or_default()
    }

    /// Whether translating `other` in its place would change nothing.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        (self.fingerprint, &self.resource_version, &self.status)
            == (other.fingerprint, &other.resource_version, &other.status)
    }

    /// Sorts the object first that wins a conflict.
    pub(crate) fn precedence(&self) -> (&str, String) {
        (&self.created_at, self.key.label())
    }

    /// Has the cluster check its certificates.
    pub(crate) fn check(&mut self, cluster: &Cluster) {
        match &mut self.spec {
            Spec::Secret(secret) => {
                if let Ok(pair) = &**secret
                    && let Err(why) = (cluster.check_key_pair)(&pair.chain, &pair.key)
                {
                    **secret = Err(why);
                }
            }
            Spec::ConfigMap(authorities) => {
                if let Ok(pem) = &*authorities
                    && let Err(why) = (cluster.check_authorities)(pem)
                {
                    *authorities = Err(why);
                }
            }
            _ => {}
        }
    }

    /// The hashes of the topics under which translations find it without knowing its name.
    pub(crate) fn topics(&self) -> Vec<u64> {
        let namespace = &*self.key.namespace;
        match &self.spec {
            Spec::Grant(_) => vec![hash(Topic::Grants(namespace))],
            Spec::ListenerSet(set) => set.gateway(namespace).iter().map(|key| hash(Topic::Sets(key))).collect(),
            Spec::BackendTlsPolicy(policy) => {
                policy.targets().map(|target| hash(Topic::Backend(namespace, &target.name))).collect()
            }
            Spec::Ingress(ingress) => ingress.hosts().map(|host| hash(Topic::Host(host))).collect(),
            _ => Vec::new(),
        }
    }
}

/// The members of an object that have no field. They are refused by name, since they would otherwise do nothing.
pub(crate) type Unknown = BTreeMap<String, IgnoredAny>;

/// Refuses the first of them.
pub(crate) fn known(unknown: &Unknown) -> Result<(), String> {
    unknown.keys().next().map_or(Ok(()), |name| Err(format!("`{name}` isn't supported")))
}

pub(crate) fn parse<'v, T: Deserialize<'v>>(value: &'v Value) -> Result<T, String> {
    T::deserialize(value).map_err(|error| format!("malformed: {error}"))
}

/// Empty unless it is a string.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Empty unless it is a list.
pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// For use within one process.
pub(crate) fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
