//! Resources that are maintained elsewhere. A change in the console would be refused, or undone by their owner.

use askama::Template;
use octelium_api::{Kind, Object, kubernetes, name, portable};

use super::{
    text::{self, Prose},
    yaml::{self, Yaml},
};

/// The annotation that `octeliumctl apply --owner` sets.
const GIT_OWNER: &str = "octelium-owner";

pub enum Owner {
    /// The `namespace/name` of a custom resource.
    Kubernetes(String),
    /// The kind and name of the Gateway, route or Ingress from which the resource is generated.
    Route(String),
    /// The name given to `--owner`.
    Git(String),
    Cluster,
}

impl Owner {
    pub fn of(stored: &Object) -> Option<Self> {
        let (metadata, kind) = (stored.metadata()?, stored.kind());
        if let Some(object) = kubernetes::owner(stored) {
            return Some(
                kubernetes::route_owner(stored).map_or_else(|| Self::Kubernetes(object.to_owned()), Self::Route),
            );
        }
        if (metadata.is_system && kind != Kind::ClusterConfig) || name::is_acme_secret(kind, stored.name()) {
            return Some(Self::Cluster);
        }
        metadata.annotations.get(GIT_OWNER).cloned().map(Self::Git)
    }

    /// For a badge.
    pub fn label(&self) -> &'static str {
        match self {
            Self::Kubernetes(_) | Self::Route(_) => "Kubernetes",
            Self::Git(_) => "Git",
            Self::Cluster => "Built in",
        }
    }

    pub fn sentence(&self, stored: &Object) -> String {
        let reason = match self {
            Self::Kubernetes(object) => format!("is owned by Kubernetes, so change the object `{object}` there"),
            Self::Route(object) => format!("is generated from `{object}` in Kubernetes, so change that object"),
            Self::Git(owner) => {
                format!("is applied from Git by `{owner}`, which would undo a change here, so change its file")
            }
            Self::Cluster => "is maintained by the gateway itself, and can't be changed".to_owned(),
        };
        format!("{} `{}` {reason}", stored.kind(), stored.name())
    }
}

/// Says who owns a resource, and offers the manifest to take there.
#[derive(Template)]
#[template(
    ext = "html",
    source = r#"<section class="panel owned"><p class="note warn">{{ sentence }}</p>{{ yaml }}</section>"#
)]
pub struct Owned {
    sentence: Prose,
    yaml: Yaml,
}

impl askama::filters::HtmlSafe for Owned {}

impl Owned {
    /// `None` if the console may change `stored`. `wanted` is what it should become.
    pub fn of(stored: &Object, wanted: &Object) -> Option<Self> {
        let owner = Owner::of(stored)?;
        let yaml = match &owner {
            Owner::Kubernetes(object) => Yaml::text("The object for Kubernetes", &custom_resource(wanted, object)),
            Owner::Git(_) => {
                let mut wanted = wanted.clone();
                // `--owner` adds it.
                wanted.metadata_mut().annotations.remove(GIT_OWNER);
                Yaml::of("The manifest for Git", &[wanted])
            }
            Owner::Route(_) | Owner::Cluster => Yaml::text("Manifest", &yaml::manifest(stored)),
        };
        Some(Self { sentence: text::sentence(&owner.sentence(stored)), yaml })
    }
}

/// A resource as the Kubernetes object `namespace/name`, which keeps most metadata in annotations.
fn custom_resource(resource: &Object, object: &str) -> String {
    let (mut resource, (namespace, name)) =
        (portable::object(resource), object.split_once('/').unwrap_or(("", object)));
    let metadata = resource.metadata_mut();
    name.clone_into(&mut metadata.name);
    let annotated = [
        ("display-name", std::mem::take(&mut metadata.display_name)),
        ("description", std::mem::take(&mut metadata.description)),
        ("pic-url", std::mem::take(&mut metadata.pic_url)),
        ("tags", std::mem::take(&mut metadata.tags).join(",")),
    ];
    let set = annotated.into_iter().filter(|(_, value)| !value.is_empty());
    metadata.annotations.extend(set.map(|(key, value)| (format!("{}/{key}", kubernetes::GROUP), value)));
    let note = if resource.kind().has_data() { "# Keep the object's data, which isn't shown here.\n" } else { "" };
    let text = portable::yaml(&resource).replacen(octelium_api::API_VERSION, kubernetes::API_VERSION, 1);
    text.replacen("\nmetadata:\n", &format!("\nmetadata:\n  namespace: {namespace}\n"), 1) + note
}

#[cfg(test)]
mod tests {
    use octelium_api::manifest::{Limits, parse};

    use super::*;

    #[test]
    fn the_object_for_kubernetes_describes_the_same_resource() {
        let read = |text: &str| portable::object(&parse("", text, &Limits::default()).unwrap()[0].object);
        let group = read("{kind: Group, metadata: {name: ops, description: On call, tags: [aa, bb]}, spec: {}}");
        let text = custom_resource(&group, "gateway/ops");
        assert!(
            text.starts_with("apiVersion: octelium.com/v1\nkind: Group\nmetadata:\n  namespace: gateway\n"),
            "{text}"
        );
        assert!(text.contains("octelium.com/description"), "{text}");
        assert_eq!(read(&text), group);
    }
}
