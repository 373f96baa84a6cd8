//! Puts a token into a Secret. Replaces a key, token or URL that a form has put there, and checks it again.

use octelium_api::{Kind, core::Secret, portable};
use serde_json::json;
use tonic::Code;

use super::{
    checks,
    done::Done,
    field::{Control, Field},
    guided::Guided,
    notifier,
    page::{Form, Paths, Step},
};
use crate::console::{Console, Outcome, api::Failure, apply, editor, owner::Owner, url};

const PATHS: Paths = &[("data", "value")];

/// Adds the fields `key` and `header`, for an upstream's credential. Returns whether one was entered.
pub(super) fn add_token(form: &mut Form<'_>, guided: &mut Guided) -> bool {
    let field = Field::new(Control::Secret, "key", "Token for the server");
    let hint = "The gateway adds it to each request. It is stored as a Secret, which callers never see.";
    let token = guided.ask(form, "secret", field.hint(hint));

    let field = Field::text("header", "Header for the token").rare();
    let hint = "Such as `X-Api-Key`. By default, it is sent as `Authorization: Bearer TOKEN`.";
    let header = guided.ask(form, "secret-header", field.hint(hint));
    if token.is_empty() && !header.is_empty() {
        form.refuse("key", "fill this in, or leave its header empty");
    }
    !token.is_empty()
}

/// What a Secret is for.
#[derive(Clone, Copy)]
pub(super) enum Purpose<'a> {
    Provider { service: &'a str, prefix: &'a str },
    Api { service: &'a str },
    Server { service: &'a str, server: &'a str },
    SignOn { name: &'a str },
    Notifier { name: &'a str },
}

impl Purpose<'_> {
    /// The text of the button, and the label of the field.
    fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Provider { .. } => ("Replace the key", "API key"),
            Self::SignOn { .. } => ("Replace the secret", "Client secret"),
            Self::Api { .. } | Self::Server { .. } => ("Replace the token", "Token for the server"),
            Self::Notifier { .. } => ("Replace the URL", "Webhook URL"),
        }
    }

    /// The links with which the visitor may correct a mistake. `secret` is empty if there is none.
    pub async fn corrections(self, console: &Console, secret: &str) -> Vec<(&'static str, String)> {
        let (edit, kind, name, parameters) = match self {
            Self::Provider { service, prefix } => {
                ("Edit the Service", Kind::Service, service, vec![("service", service), ("provider", prefix)])
            }
            Self::Api { service } => ("Edit the Service", Kind::Service, service, vec![("service", service)]),
            Self::Server { service, server } => {
                ("Edit the Service", Kind::Service, service, vec![("service", service), ("server", server)])
            }
            Self::SignOn { name } => ("Edit the manifest", Kind::IdentityProvider, name, vec![("sign-on", name)]),
            Self::Notifier { name } => ("Edit the Notifier", Kind::Notifier, name, vec![("notifier", name)]),
        };
        let name = apply::stored_name(kind, name);
        let link = if kind == Kind::IdentityProvider { editor::link } else { super::edit::link };
        let mut links = vec![(edit, link(kind, &name))];
        match self {
            Self::Notifier { .. } => {}
            Self::SignOn { .. } => {
                links.insert(0, ("Change the settings", url("/console/sign-on", &[("name", &name)])))
            }
            _ => links.insert(0, ("Who may use it", url("/console/allow", &[("name", &name)]))),
        }
        let mut questions = vec![("update", kind, name.as_str()); links.len()];
        if !secret.is_empty() {
            let link = url("/console/replace-secret", &[&[("name", secret)], &parameters[..]].concat());
            links.insert(0, (self.words().0, link));
            questions.insert(0, ("update", Kind::Secret, secret));
        }
        let answers = console.permissions(&questions).await;
        links.into_iter().zip(answers).filter_map(|(link, may)| may.then_some(link)).collect()
    }
}

/// The page at `?name=`, with `notifier`, `sign-on`, or `service` and perhaps `provider` or `server`.
pub(crate) async fn replace(console: &Console) -> Outcome {
    let [name, service, prefix, receiver] = ["name", "service", "provider", "notifier"].map(|it| console.parameter(it));
    let [server, sign_on] = ["server", "sign-on"].map(|it| console.parameter(it));
    let purpose = match () {
        () if !sign_on.is_empty() => Purpose::SignOn { name: &sign_on },
        () if !receiver.is_empty() => Purpose::Notifier { name: &receiver },
        () if service.is_empty() => {
            return Err(Failure::new(Code::InvalidArgument, "the link names no Service or Notifier"));
        }
        () if !server.is_empty() => Purpose::Server { service: &service, server: &server },
        () if prefix.is_empty() => Purpose::Api { service: &service },
        () => Purpose::Provider { service: &service, prefix: &prefix },
    };
    let stored = console.get(Kind::Secret, &name).await?;
    if !console.may_write("update", Kind::Secret, &name).await {
        return Err(Failure::new(Code::PermissionDenied, format!("you may not change the Secret `{name}`")));
    }
    let (title, label) = purpose.words();
    let lead = format!("The Secret `{name}` gets a new value, which applies at once wherever it is used.");
    let mut form = Form::new(console, title, if Owner::of(&stored).is_some() { "" } else { title }, &lead);
    let value = form.add(Field::new(Control::Secret, "value", label).required().hint("It is never shown again."));
    if matches!(purpose, Purpose::Notifier { .. }) {
        notifier::require_url(&mut form, "value", &value);
    }
    let version = form.add(Field::hidden("version", &apply::version(&stored)));
    let manifest = json!({ "metadata": { "name": name }, "spec": {}, "data": { "value": value } });
    let data = form.read(Kind::Secret, &manifest, PATHS).and_then(|typed| Secret::try_from(typed).ok()?.data);
    let wanted = Secret { data, ..Secret::try_from(portable::object(&stored)).unwrap_or_default() };
    form.update(&stored, wanted.into(), &version, PATHS);
    if let Step::Show(page) = form.submit().await? {
        return Ok(page);
    }

    let mut next = vec![match purpose {
        Purpose::Notifier { .. } => ("All notifications", "/console/notifications".to_owned()),
        Purpose::SignOn { .. } => ("All providers", "/console/people?tab=providers".to_owned()),
        _ => ("Show the Service", url("/console/services", &[("name", &service)])),
    }];
    next.extend(purpose.corrections(console, &name).await);
    let check = match purpose {
        Purpose::Provider { service, prefix } => {
            Some(checks::models_panel(console, service, prefix, &name, true).await)
        }
        Purpose::Api { .. } => None,
        Purpose::Server { service, server } => Some(checks::tools_panel(console, service, server, &name, true).await),
        Purpose::SignOn { name } => Some(checks::sign_on_panel(console, name, true).await),
        Purpose::Notifier { name } => Some(checks::notifier_test(console, name).await.unwrap_or_else(|failure| {
            console.note("warn", &format!("no test was sent: {}", failure.message));
            checks::notifier_panel(console, name)
        })),
    };
    Ok(Done { check, next, ..Done::default() }.show(&form, title, &format!("the Secret `{name}` has its new value")))
}
