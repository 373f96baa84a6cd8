//! What a new cluster still lacks. A step goes away once its resource exists, however that was made.

use askama::Template;
use futures_util::future::join_all;
use octelium_actors::access::ROOT;
use octelium_api::{
    Kind, Object,
    core::{credential, user},
};

use crate::console::{Console, chart::Html, services::is_built_in};

/// A cluster with so many of a kind isn't new, whatever they are.
const LISTED_MAX: u32 = 16;

struct Step {
    title: &'static str,
    text: &'static str,
    /// Each with its path.
    links: &'static [(&'static str, &'static str)],
    /// A resource of any of these completes it.
    kinds: &'static [Kind],
}

static STEPS: [Step; 3] = [
    Step {
        title: "Put something behind the gateway",
        text: "An application, an API, models or tools get a URL and a log-in.",
        links: &[("Publish an API", "/console/publish"), ("Add a provider", "/console/provider")],
        kinds: &[Kind::Service],
    },
    Step {
        title: "Let people in",
        text: "They log in with a passkey, or with their company account.",
        links: &[("Invite a person", "/console/invite"), ("Set up single sign-on", "/console/sign-on")],
        kinds: &[Kind::IdentityProvider, Kind::User],
    },
    Step {
        title: "Give a program a key",
        text: "It calls only the Services and models that you choose.",
        links: &[("Create a key", "/console/new-key")],
        kinds: &[Kind::Credential],
    },
];

/// A setting completes this one, and no resource.
static PERSONAL_KEYS: Step = Step {
    title: "Let people make their own keys",
    text: "Then nobody has to ask you for one.",
    links: &[("Turn on personal keys", "/console/personal-keys")],
    kinds: &[],
};

#[derive(Template)]
#[template(path = "console/first_steps.html")]
struct FirstSteps {
    steps: Vec<&'static Step>,
}

/// Empty except on the Overview of those who run the cluster.
pub async fn of(console: &Console) -> Html {
    if console.path != "/console" || !console.surroundings.has("/console/cluster") {
        return Html::default();
    }

    let mut asking = Vec::new();
    for step in &STEPS {
        asking.push(if_due(console, step));
    }
    let mut steps: Vec<_> = join_all(asking).await.into_iter().flatten().collect();
    if lacks_personal_keys(console).await {
        steps.push(&PERSONAL_KEYS);
    }
    if steps.is_empty() { Html::default() } else { Html::of(&FirstSteps { steps }) }
}

async fn lacks_personal_keys(console: &Console) -> bool {
    console.logins.personal_key_life().is_none()
        && console.may_write("update", Kind::ClusterConfig, "").await
        && console.first(Kind::User, LISTED_MAX).await.len() < LISTED_MAX as usize
}

async fn if_due(console: &Console, step: &'static Step) -> Option<&'static Step> {
    let mut rights = Vec::new();
    for &kind in step.kinds {
        let listed = console.first(kind, LISTED_MAX).await;
        if listed.len() >= LISTED_MAX as usize || listed.iter().any(completes) {
            return None;
        }
        rights.extend([("list", kind, ""), ("create", kind, "")]);
    }
    (!console.permissions(&rights).await.contains(&false)).then_some(step)
}

/// Whether it is more than a cluster starts with.
fn completes(object: &Object) -> bool {
    match object {
        Object::Service(_) => !is_built_in(object.name()),
        Object::User(it) => {
            object.name() != ROOT && it.spec.iter().any(|spec| spec.r#type() == user::spec::Type::Human)
        }
        Object::Credential(it) => it.spec.iter().any(|spec| spec.r#type() == credential::spec::Type::ApiKey),
        _ => true,
    }
}
