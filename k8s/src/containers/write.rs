//! Writes and deletes the objects of one managed container.

use kube::api::DynamicObject;
use serde_json::{Value, json};

use super::{
    observed::{DEPLOYMENT, KINDS, Object, POLICY, SERVICE},
    render::{RENDERED, REPLICAS, REVISION, Wanted},
};
use crate::{APP, Error, NAME_LABEL, Release, Resource};

const BUDGETS: Resource = Resource::namespaced("policy/v1", "poddisruptionbudgets");

/// [`Object::fingerprint`], in the order of [`KINDS`].
pub type Fingerprints = [Option<u64>; 3];

/// Applies what is missing, outdated or changed by others since it was `written`. `owner` is the StatefulSet's uid.
pub async fn apply(
    release: &Release,
    wanted: &Wanted,
    owner: &str,
    found: [Option<Object>; 3],
    written: Fingerprints,
) -> Result<Fingerprints, Error> {
    let (found, owner) = (&found, &owned_by("apps/v1", "StatefulSet", &release.name, owner));
    let put = |kind: usize, mut object: Value| async move {
        if let Some(found) = found[kind].as_ref().filter(|found| can_stay(found, &object, written[kind])) {
            return Ok(found.clone());
        }
        object["metadata"]["ownerReferences"] = owner.clone();
        let answer = release.apply(KINDS[kind], &wanted.name, &object).await?;
        serde_json::from_value::<DynamicObject>(answer).map(Object::from).map_err(Error::unreachable)
    };
    let policy = put(POLICY, wanted.network_policy()).await?;
    // Pods of an earlier revision may run, so their policy is kept whatever is wrong with this one.
    if wanted.error.is_some() {
        return Ok([Some(policy.fingerprint), written[SERVICE], written[DEPLOYMENT]]);
    }
    for claim in wanted.claims() {
        check_claim(release, claim).await?;
    }
    let service = put(SERVICE, wanted.service()).await?;
    // The gateway can't list Secrets. They belong to the Service, so that Kubernetes deletes them with it.
    for (name, secret) in wanted.secrets() {
        if let Some(mut secret) = secret {
            secret["metadata"]["ownerReferences"] = owned_by("v1", "Service", &wanted.name, &service.uid);
            release.apply(Resource::SECRETS, &name, &secret).await?;
        } else if found[DEPLOYMENT].as_ref().is_some_and(|deployment| deployment.secrets.contains(&name)) {
            release.delete(Resource::SECRETS, &name, None).await?;
        }
    }
    let deployment = put(DEPLOYMENT, with_replicas(wanted, found[DEPLOYMENT].as_ref())).await?;
    let mut budget = wanted.disruption_budget();
    budget["metadata"]["ownerReferences"] = owned_by("apps/v1", "Deployment", &wanted.name, &deployment.uid);
    match release.apply(BUDGETS, &wanted.name, &budget).await {
        // A Role from an earlier chart must not hold the container back.
        Err(error @ Error { code: 403, .. }) => {
            tracing::warn!(name = wanted.name, %error, "a container has no disruption budget")
        }
        written => drop(written?),
    }
    Ok([policy, service, deployment].map(|object| Some(object.fingerprint)))
}

fn owned_by(api_version: &str, kind: &str, name: &str, uid: &str) -> Value {
    json!([{ "apiVersion": api_version, "kind": kind, "name": name, "uid": uid }])
}

/// An object stays if it is as this node left it. A Deployment also stays if another version of the gateway rendered the
/// same revision differently: writing it would restart its pods, and again with each change of the leader.
fn can_stay(found: &Object, wanted: &Value, written: Option<u64>) -> bool {
    let annotation = |name: &str| wanted["metadata"]["annotations"][name].as_str().unwrap_or_default();
    if annotation(REPLICAS).parse().ok() != found.written_replicas {
        false
    } else if annotation(RENDERED) == found.rendered {
        written == Some(found.fingerprint)
    } else {
        wanted["kind"] == "Deployment" && annotation(REVISION) == found.revision
    }
}

/// Whoever has scaled the Deployment keeps its number until the Service asks for another one.
fn with_replicas(wanted: &Wanted, found: Option<&Object>) -> Value {
    let (mut deployment, replicas) = (wanted.deployment(), wanted.workload.container.replicas);
    deployment["metadata"]["annotations"][REPLICAS] = replicas.to_string().into();
    let is_scaled = found.is_some_and(|found| found.written_replicas == Some(replicas) && found.replicas != replicas);
    if replicas > 0 && !is_scaled {
        deployment["spec"]["replicas"] = replicas.into();
    }
    deployment
}

/// A gateway's volume holds its sealing key. A claim that is missing could still become one.
async fn check_claim(release: &Release, name: &str) -> Result<(), Error> {
    let missing = || Error::new(404, "ClaimNotFound", format!("there is no PersistentVolumeClaim `{name}`"));
    let claim = release.get(Resource::CLAIMS, name).await?.ok_or_else(missing)?;
    let ordinal = name.strip_prefix(&format!("data-{}-", release.name));
    if claim["metadata"]["labels"][NAME_LABEL] == APP || ordinal.is_some_and(|text| text.parse::<u32>().is_ok()) {
        let message = format!("PersistentVolumeClaim `{name}` belongs to a gateway: use another one");
        return Err(Error::new(403, "ClaimRefused", message));
    }
    Ok(())
}

/// The objects of an unwanted container that can go now. Its NetworkPolicy outlasts its pods.
pub fn deletable(mut objects: [Option<&Object>; 3], has_pods: bool) -> [Option<&Object>; 3] {
    if has_pods || objects[DEPLOYMENT].is_some() {
        objects[POLICY] = None;
    }
    objects.map(|object| object.filter(|object| object.is_original && !object.is_leaving))
}

pub async fn delete(release: &Release, name: &str, objects: [Option<Object>; 3]) -> Result<Fingerprints, Error> {
    for (kind, object) in KINDS.into_iter().zip(objects).rev() {
        if let Some(object) = object {
            release.delete(kind, name, Some(&object.uid)).await?;
        }
    }
    Ok(Fingerprints::default())
}
