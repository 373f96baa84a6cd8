//! The objects and pods of a release's managed containers, each reduced to what decisions need.

use std::{
    collections::HashMap,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    net::SocketAddr,
};

use kube::{ResourceExt, api::DynamicObject};
use serde_json::Value;

use super::{
    pod::Rules,
    render::{CONTAINER, CONTAINER_LABEL, RELEASE_LABEL, RENDERED, REPLICAS, REVISION, SECRETS},
    resources::{self, Ranges},
};
use crate::{
    APP, Error, MANAGED_BY_LABEL, Release, Resource,
    watch::{Reflector, Selector},
};

/// The objects of a container in the order in which they are made: no pod runs before its NetworkPolicy exists.
pub const KINDS: [Resource; 3] = [
    Resource::namespaced("networking.k8s.io/v1", "networkpolicies"),
    Resource::namespaced("v1", "services"),
    Resource::namespaced("apps/v1", "deployments"),
];
pub const POLICY: usize = 0;
pub const SERVICE: usize = 1;
pub const DEPLOYMENT: usize = 2;

/// The watch of pods is renewed this often. Only then is a connection noticed that died in silence, and until then
/// requests would go to pods that are gone.
const POD_WATCH_SECONDS: u32 = 20;

/// A reason in one word, and a message.
pub type Failure = (String, String);

pub struct Observed {
    /// In the order of [`KINDS`].
    pub objects: [Reflector<Object>; 3],
    pub pods: Reflector<Pod>,
    /// The release's StatefulSet, unless that is being deleted.
    pub owner: Reflector<Option<Owner>>,
    pub limit_ranges: Reflector<Ranges>,
}

#[derive(PartialEq)]
pub struct Owner {
    uid: String,
    rules: Result<Rules, Error>,
}

impl Observed {
    pub fn new(release: &Release) -> Self {
        let ours = Selector::default().labels(&format!("{MANAGED_BY_LABEL}={APP},{RELEASE_LABEL}={}", release.name));
        let by_name = Selector::default().fields(&format!("metadata.name={}", release.name));
        let owner = |set: DynamicObject| {
            let uid = set.uid().filter(|_| set.metadata.deletion_timestamp.is_none())?;
            Some(Owner { uid, rules: Rules::read(&set) })
        };
        let ranges = |object| resources::ranges(&object);
        Self {
            objects: KINDS.map(|kind| Reflector::new(release, kind, ours.clone(), Object::from)),
            pods: Reflector::new(release, Resource::PODS, ours.timeout(POD_WATCH_SECONDS), Pod::from),
            owner: Reflector::new(release, Resource::namespaced("apps/v1", "statefulsets"), by_name, owner),
            limit_ranges: Reflector::new(
                release,
                Resource::namespaced("v1", "limitranges"),
                Selector::default(),
                ranges,
            ),
        }
    }

    pub fn of(&self, name: &str) -> [Option<&Object>; 3] {
        self.objects.each_ref().map(|kind| kind.objects().get(name))
    }

    pub fn pods_by_container(&self) -> HashMap<&str, Vec<&Pod>> {
        let mut all = HashMap::<_, Vec<_>>::new();
        for pod in self.pods.objects().values() {
            all.entry(pod.container.as_str()).or_default().push(pod);
        }
        all
    }

    /// The uid of the StatefulSet, or why nothing may be written now; `None` during the first lists.
    pub fn owner_if_complete(&self) -> Option<Result<String, Error>> {
        let errors = self.objects.iter().map(Reflector::error).chain([self.pods.error(), self.owner.error()]);
        if let Some(error) = errors.flatten().next() {
            return Some(Err(error.clone()));
        }
        let is_complete =
            self.objects.iter().all(Reflector::is_complete) && self.pods.is_complete() && self.owner.is_complete();
        let gone = || Error::new(404, "NotFound", "the StatefulSet that `kubernetesRelease` names doesn't exist");
        is_complete.then(|| self.owner().map(|owner| owner.uid.clone()).ok_or_else(gone))
    }

    /// What pods are made by; `None` until it is known. A Role that doesn't allow reading LimitRanges holds nothing up.
    pub fn rules(&self) -> Option<(&Result<Rules, Error>, Ranges)> {
        let ranges = &self.limit_ranges;
        let is_known = ranges.is_complete() || ranges.error().is_some_and(|error| !error.is_transient());
        let owner = self.owner().filter(|_| is_known)?;
        Some((&owner.rules, ranges.objects().values().flatten().copied().collect()))
    }

    fn owner(&self) -> Option<&Owner> {
        self.owner.objects().values().flatten().next()
    }
}

/// A NetworkPolicy, Service or Deployment. Its annotations are explained in [`super::render`].
#[derive(Clone, PartialEq)]
pub struct Object {
    pub uid: String,
    /// Whether its name is the one in its label. Somebody's copy has the same labels, and isn't ours to delete.
    pub is_original: bool,
    pub is_leaving: bool,
    pub revision: String,
    pub rendered: String,
    /// Changes with all that a write would restore; not with the status, nor with the number of replicas.
    pub fingerprint: u64,
    pub secrets: String,
    pub replicas: u32,
    pub written_replicas: Option<u32>,
    pub failure: Option<Failure>,
}

impl From<DynamicObject> for Object {
    fn from(mut object: DynamicObject) -> Self {
        let replicas = object.data["spec"].as_object_mut().and_then(|spec| spec.remove("replicas"));
        let annotations = [REVISION, RENDERED, REPLICAS, SECRETS].map(|name| annotation(&object, name));
        let restored = (object.uid(), object.labels(), &annotations, &object.data["spec"]);
        let fingerprint = BuildHasherDefault::<DefaultHasher>::default().hash_one(restored);
        let [revision, rendered, written_replicas, secrets] = annotations;
        let status = &object.data["status"];
        let failure = condition(status, "ReplicaFailure", "True").or_else(|| condition(status, "Progressing", "False"));
        Self {
            uid: object.uid().unwrap_or_default(),
            is_original: object.labels().get(CONTAINER_LABEL) == object.metadata.name.as_ref(),
            is_leaving: object.metadata.deletion_timestamp.is_some(),
            revision,
            rendered,
            fingerprint,
            secrets,
            replicas: replicas.and_then(|replicas| replicas.as_u64()?.try_into().ok()).unwrap_or_default(),
            written_replicas: written_replicas.parse().ok(),
            failure: failure.filter(|_| status["observedGeneration"].as_i64() == object.metadata.generation),
        }
    }
}

#[derive(PartialEq)]
pub struct Pod {
    pub container: String,
    pub revision: String,
    /// Whether it is being deleted, or has ended.
    pub is_leaving: bool,
    /// `None` unless it may get requests. The port is the pod's own, which a rollout may change.
    pub address: Option<SocketAddr>,
    pub failure: Option<Failure>,
}

impl Pod {
    pub fn may_lack_secret(&self) -> bool {
        self.failure.iter().any(|(reason, _)| reason == "CreateContainerConfigError" || reason == "ImagePullBackOff")
    }
}

impl From<DynamicObject> for Pod {
    fn from(pod: DynamicObject) -> Self {
        let status = &pod.data["status"];
        let is_leaving =
            pod.metadata.deletion_timestamp.is_some() || matches!(text(&status["phase"]), "Failed" | "Succeeded");
        let is_ready = condition(status, "Ready", "True").is_some();
        let port = item(&pod.data["spec"]["containers"], "name", CONTAINER)["ports"][0]["containerPort"].as_u64();
        let address = || Some(SocketAddr::new(text(&status["podIP"]).parse().ok()?, port?.try_into().ok()?));
        Self {
            container: pod.labels().get(CONTAINER_LABEL).cloned().unwrap_or_default(),
            revision: annotation(&pod, REVISION),
            is_leaving,
            address: address().filter(|_| is_ready && !is_leaving),
            failure: failure(status).filter(|_| !is_ready),
        }
    }
}

/// A failing pod alternates between states. They get one text here, since each new text is a write to the log.
fn failure(status: &Value) -> Option<Failure> {
    let container = item(&status["containerStatuses"], "name", CONTAINER);
    let waiting = &container["state"]["waiting"];
    let message = text(&waiting["message"]);
    match text(&waiting["reason"]) {
        "ErrImagePull" | "ImagePullBackOff" => {
            let cause = ["ErrImagePull: ", " desc = ", "failed to resolve reference "]
                .iter()
                .fold(message, |rest, noise| rest.split_once(noise).map_or(rest, |(_, cause)| cause));
            Some(("ImagePullBackOff".to_owned(), cause.to_owned()))
        }
        "" | "ContainerCreating" | "PodInitializing" | "CrashLoopBackOff" => {
            let ends = [&container["state"]["terminated"], &container["lastState"]["terminated"]];
            let Some(end) = ends.into_iter().find(|end| end.is_object()) else {
                return condition(status, "PodScheduled", "False");
            };
            // Any other message was written by the container, which knows its Secrets.
            let cause = text(if end["reason"] == "StartError" { &end["message"] } else { &end["reason"] });
            Some(("CrashLoopBackOff".to_owned(), format!("exited with code {} ({cause})", end["exitCode"])))
        }
        reason => Some((reason.to_owned(), message.to_owned())),
    }
}

/// The reason and message of a condition, if it has this value.
fn condition(status: &Value, kind: &str, value: &str) -> Option<Failure> {
    let found = item(&status["conditions"], "type", kind);
    (found["status"] == value).then(|| (text(&found["reason"]).to_owned(), text(&found["message"]).to_owned()))
}

fn item<'v>(list: &'v Value, key: &str, value: &str) -> &'v Value {
    list.as_array().into_iter().flatten().find(|item| item[key] == value).unwrap_or(&Value::Null)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn annotation(object: &DynamicObject, name: &str) -> String {
    object.annotations().get(name).cloned().unwrap_or_default()
}
