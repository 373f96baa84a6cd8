//! What the replicated state holds for ACME: its settings, and the writes of the leader that orders.

use std::{collections::BTreeMap, sync::Arc};

use octelium_api::{
    Kind, Object,
    control::{Certificate, ListCertificatesResponse},
    core::{Secret, cluster_config::spec::Acme, secret},
    meta::Metadata,
    name,
};
use octelium_consensus::{State, Write, state::keyspace};
use octelium_tokens::seal;
use prost::Message;

use crate::{
    Control, Error, Inner,
    change::{
        draft::Draft,
        plan::{Actor, Mode},
        rejection::Rejection,
    },
};

/// Begins the keys that hold open orders and their failures.
pub const PROGRESS_PREFIX: &str = "acme/";
/// Begins the keys that hold a node's own settings for ACME. The node's ID follows.
const SETTINGS_PREFIX: &str = keyspace::ACME_SETTINGS;

pub type Lister = Box<dyn Fn(&Control) -> Vec<Certificate> + Send + Sync>;

/// One write of [`Control::change_certificates`].
pub enum Edit<'a> {
    PutKey {
        name: &'a str,
        value: &'a [u8],
    },
    DeleteKey(&'a str),
    /// Chain and key are PEM.
    PutSecret {
        name: &'a str,
        chain: &'a str,
        key: &'a str,
        annotations: &'a BTreeMap<String, String>,
    },
    DeleteSecret(&'a str),
}

/// The ClusterConfig's `spec.acme`.
pub fn configured(state: &State) -> Option<&Acme> {
    match &state.by_name(Kind::ClusterConfig, name::CLUSTER_CONFIG)?.object {
        Object::ClusterConfig(config) => config.spec.as_ref()?.acme.as_ref(),
        _ => None,
    }
}

/// Whether the ClusterConfig or a node asks for ACME.
pub fn is_automatic(state: &State) -> bool {
    configured(state).is_some() || state.key_names(SETTINGS_PREFIX).next().is_some()
}

fn settings_key(node: u64) -> String {
    format!("{SETTINGS_PREFIX}{node:016x}")
}

pub(crate) fn list(inner: &Arc<Inner>) -> ListCertificatesResponse {
    let list = inner.hooks.certificates.as_ref().map(|list| list(&Control { inner: inner.clone() }));
    ListCertificatesResponse { certificates: list.unwrap_or_default() }
}

impl Control {
    /// The settings in force: the ClusterConfig's, or else those of the member with the lowest ID that has any. So they are the same
    /// under each leader.
    pub fn acme(&self, state: &State) -> Option<Acme> {
        if let Some(acme) = configured(state) {
            return Some(acme.clone());
        }
        let store = &self.inner.store;
        let is_of_member = |name: &str| store.replica.known_members().iter().any(|one| settings_key(one.id) == name);
        let (name, sealed) = state.keys_with(SETTINGS_PREFIX).find(|(name, _)| is_of_member(name))?;
        Acme::decode(seal::open_key(&store.sealing, name, sealed)?.as_slice()).ok()
    }

    /// Stores this node's own settings for ACME, or removes those of an earlier start.
    ///
    /// # Errors
    /// If the change can't be committed.
    pub async fn announce_acme(&self, acme: Option<&Acme>) -> Result<(), Error> {
        let (name, value) = (settings_key(self.inner.store.replica.node_id()), acme.map(Message::encode_to_vec));
        let edit = match &value {
            _ if self.open_key(&name).as_deref() == value.as_ref() => return Ok(()),
            Some(value) => Edit::PutKey { name: &name, value },
            None => Edit::DeleteKey(&name),
        };
        self.change_certificates(&[edit]).await.map(drop)
    }

    /// Makes all edits as one change. Returns its log index.
    ///
    /// # Errors
    /// If the change can't be committed.
    pub async fn change_certificates(&self, edits: &[Edit<'_>]) -> Result<u64, Error> {
        let store = &self.inner.store;
        let actor = Actor { operation: "acme".to_owned(), ..Actor::default() };
        let done = store.change(&actor, |plan| {
            for edit in edits {
                match *edit {
                    Edit::PutKey { name, value } => {
                        let sealed = seal::seal_key(&store.sealing, name, value);
                        plan.key(Write::PutKey { name: name.to_owned(), sealed });
                    }
                    Edit::DeleteKey(name) => plan.key(Write::DeleteKey { name: name.to_owned() }),
                    Edit::PutSecret { name, chain, key, annotations } => {
                        let metadata =
                            Metadata { name: name.to_owned(), annotations: annotations.clone(), ..Metadata::default() };
                        let draft = Draft::new("", pair(metadata, chain, key).into(), plan.now().system_time());
                        plan.put(&draft, Mode::Apply, None);
                    }
                    Edit::DeleteSecret(name) => {
                        if let Some(stored) = plan.state().by_name(Kind::Secret, name).cloned() {
                            plan.drop(&stored);
                        }
                    }
                }
            }
            Ok::<_, Rejection>(())
        });
        done.await.map(|done| done.index).map_err(|rejection| Error::Rejected(rejection.to_string()))
    }
}

fn pair(metadata: Metadata, chain: &str, key: &str) -> Secret {
    let chain = secret::spec::Data { r#type: Some(secret::spec::data::Type::Value(chain.to_owned())) };
    Secret {
        metadata: Some(metadata),
        spec: Some(secret::Spec { data: Some(chain) }),
        data: Some(secret::Data { r#type: Some(secret::data::Type::Value(key.to_owned())) }),
        ..Secret::default()
    }
}
