//! Tries a provider's models, an MCP server, single sign-on or a Notifier. All reach other servers, so only a POST does it, and only once.

use askama::Template;
use octelium_api::{
    Kind, Object,
    control::{
        CheckIdentityProviderRequest, CheckIdentityProviderResponse, CheckModelsRequest, CheckModelsResponse,
        CheckNotifierRequest, CheckNotifierResponse, PreviewToolsRequest, PreviewToolsResponse, TargetCheck,
        check_identity_provider_response::{Check, check::State},
    },
    login, manifest,
};
use tonic::Code;

use super::{
    done::{Done, Product},
    secret::Purpose,
};
use crate::{
    console::{
        Console, Outcome,
        api::{Failure, Method},
        chart::Html,
        text::{self, Prose},
        url,
        yaml::Yaml,
    },
    words,
};

const CHECK_MODELS: Method<CheckModelsRequest, CheckModelsResponse> =
    Method::new("/octelium.control.v1.ControlService/CheckModels");
const CHECK_NOTIFIER: Method<CheckNotifierRequest, CheckNotifierResponse> =
    Method::new("/octelium.control.v1.ControlService/CheckNotifier");
const PREVIEW_TOOLS: Method<PreviewToolsRequest, PreviewToolsResponse> =
    Method::new("/octelium.control.v1.ControlService/PreviewTools");
const CHECK_IDENTITY_PROVIDER: Method<CheckIdentityProviderRequest, CheckIdentityProviderResponse> =
    Method::new("/octelium.control.v1.ControlService/CheckIdentityProvider");
/// Of tools, and of warnings.
const SHOWN_MAX: usize = 15;

#[derive(Template)]
#[template(path = "console/forms/check.html")]
struct Panel {
    title: &'static str,
    about: &'static str,
    findings: Vec<Finding>,
    action: String,
    hidden: Html,
    /// What was typed as the model to try; `None` if there is no such field.
    model: Option<String>,
    verb: &'static str,
    /// The URL of a trial log-in; empty if there is none.
    trial: String,
}

struct Finding {
    tone: &'static str,
    label: &'static str,
    subject: String,
    details: Vec<Prose>,
}

impl Finding {
    fn of_target(check: &TargetCheck) -> Self {
        let (failed, worked): (Vec<_>, Vec<_>) = check.probes.iter().partition(|probe| !probe.problem.is_empty());
        let (tone, label) = match (worked.is_empty(), failed.is_empty()) {
            (true, true) => ("warn", "Not checked"),
            (true, false) => ("bad", "Failed"),
            (false, false) => ("warn", "Partly works"),
            (false, true) => ("good", "Works"),
        };
        let mut details = Vec::new();
        if !worked.is_empty() {
            let names: Vec<_> = worked.iter().map(|probe| probe.name.as_str()).collect();
            let cost = check.micro_dollars.map(|cost| format!(", for {}", words::dollars(cost))).unwrap_or_default();
            details.push(format!("worked: {}{cost}", names.join(", ")));
        }
        for probe in failed {
            details.extend([format!("the {} failed: {}", probe.name, probe.problem), probe.remedy.clone()]);
        }
        details.extend(check.warnings.iter().map(|warning| warning.replace("with --model", "below")));
        let subject = text::cut(&format!("{}/{}", check.config, check.model), 200);
        Self { tone, label, subject, details: details.iter().map(|detail| text::sentence(detail)).collect() }
    }

    fn of_tools(server: &str, preview: &PreviewToolsResponse) -> Self {
        let tools: Vec<_> =
            preview.tools.iter().filter(|tool| tool.server == server).map(|tool| tool.name.as_str()).collect();
        let (tone, label, summary) = match tools.len() {
            0 if preview.warnings.is_empty() => ("warn", "No tools", "it has no tools that you may use".to_owned()),
            0 => ("bad", "Failed", "none of its tools could be listed".to_owned()),
            1 if tools[0].ends_with("octelium_connect") => {
                ("warn", "Not connected", format!("call `{}` to connect your account, and check again", tools[0]))
            }
            1..=SHOWN_MAX => ("good", "Works", format!("its tools are `{}`", tools.join("`, `"))),
            count => ("good", "Works", format!("its {count} tools include `{}`", tools[..SHOWN_MAX].join("`, `"))),
        };
        let details = std::iter::once(&summary).chain(preview.warnings.iter().take(SHOWN_MAX));
        Self { tone, label, subject: text::cut(server, 200), details: details.map(|it| text::sentence(it)).collect() }
    }

    fn of_sign_on(check: &Check) -> Self {
        let (tone, label) = match check.state() {
            State::Passed => ("good", "Passed"),
            State::Warning => ("warn", "Warning"),
            State::Failed => ("bad", "Failed"),
        };
        let message =
            check.message.replace("`--login`", "a log-in").replace("`spec.tls.trustedCAs` takes", "its settings take");
        Self { tone, label, subject: check.name.clone(), details: vec![text::sentence(&message)] }
    }

    fn of_failure(failure: &Failure) -> Self {
        Self {
            tone: "warn",
            label: "Not checked",
            subject: String::new(),
            details: vec![text::sentence(&failure.message)],
        }
    }
}

/// The page at `?service=`. With `provider`, only that one's models are checked, and `secret` names the Secret with its key.
pub(crate) async fn models(console: &Console) -> Outcome {
    require(console, CHECK_MODELS).await?;
    let (service, is_sent) = (console.parameter("service"), !console.field("request").is_empty());
    let (prefix, secret) = (console.parameter("provider"), console.parameter("secret"));
    let check = Some(models_panel(console, &service, &prefix, &secret, is_sent).await);
    let mut next = vec![("Show the Service", url("/console/services", &[("name", &service)]))];
    if !console.surroundings.is_borrowed {
        next.insert(0, ("Chat in the playground", url("/playground", &[("service", words::service(&service))])));
    }
    next.extend(Purpose::Provider { service: &service, prefix: &prefix }.corrections(console, &secret).await);
    Ok(console.page_every(0, "Check models", &Done { check, next, ..Done::default() }))
}

pub(super) async fn models_panel(console: &Console, service: &str, provider: &str, secret: &str, runs: bool) -> Html {
    let model = console.field("model");
    let asked = match model.strip_prefix(&format!("{provider}/")).unwrap_or(&model) {
        _ if provider.is_empty() => model.clone(),
        "" => format!("{provider}/*"),
        own => format!("{provider}/{own}"),
    };
    let request = CheckModelsRequest {
        service: service.to_owned(),
        models: Vec::from_iter((!asked.is_empty()).then_some(asked)),
        skip: 0,
    };
    let checking = async {
        console.once().await?;
        console.call(CHECK_MODELS, request).await
    };
    let findings = match if runs { checking.await } else { Ok(CheckModelsResponse::default()) } {
        Ok(checked) => {
            if checked.has_more {
                console.note("warn", "only the first models were checked; name another to check it");
            }
            checked.targets.iter().map(Finding::of_target).collect()
        }
        Err(failure) => vec![Finding::of_failure(&failure)],
    };
    Html::of(&Panel {
        title: "Does it work?",
        about: "The gateway sends the provider a few tiny requests, which may cost a fraction of a cent.",
        findings,
        action: url("/console/check-models", &[("service", service), ("provider", provider), ("secret", secret)]),
        hidden: console.hidden_fields(),
        model: Some(text::cut(&model, 256)),
        verb: if runs { "Check again" } else { "Check" },
        trial: String::new(),
    })
}

/// The page at `?service=&server=`. `secret` names the Secret with the server's token.
pub(crate) async fn tools(console: &Console) -> Outcome {
    require(console, PREVIEW_TOOLS).await?;
    let [service, server, secret] = ["service", "server", "secret"].map(|it| console.parameter(it));
    let check = Some(tools_panel(console, &service, &server, &secret, !console.field("request").is_empty()).await);
    let mut next = vec![("Show the Service", url("/console/services", &[("name", &service)]))];
    next.extend(Purpose::Server { service: &service, server: &server }.corrections(console, &secret).await);
    Ok(console.page_every(0, "Check an MCP server", &Done { check, next, ..Done::default() }))
}

pub(super) async fn tools_panel(console: &Console, service: &str, server: &str, secret: &str, runs: bool) -> Html {
    let mut findings = Vec::new();
    if runs {
        let checking = async {
            console.once().await?;
            console.call(PREVIEW_TOOLS, PreviewToolsRequest { service: service.to_owned(), ..Default::default() }).await
        };
        findings.push(match checking.await {
            Ok(preview) => Finding::of_tools(server, &preview),
            Err(failure) => Finding::of_failure(&failure),
        });
    }
    Html::of(&Panel {
        title: "Does it work?",
        about: "The gateway asks the server for its tools, and calls none.",
        findings,
        action: url("/console/check-tools", &[("service", service), ("server", server), ("secret", secret)]),
        hidden: console.hidden_fields(),
        model: None,
        verb: if runs { "Check again" } else { "Check" },
        trial: String::new(),
    })
}

/// The page of the IdentityProvider at `?name=`.
pub(crate) async fn sign_on(console: &Console) -> Outcome {
    let stored = console.get(Kind::IdentityProvider, &console.parameter("name")).await?;
    let page = sign_on_page(console, &stored, !console.field("request").is_empty()).await;
    Ok(console.page_every(
        0,
        stored.name(),
        &Done { yaml: Some(Yaml::of("Manifest", std::slice::from_ref(&stored))), ..page },
    ))
}

pub(super) async fn sign_on_page(console: &Console, provider: &Object, runs: bool) -> Done {
    let (name, mut page) = (provider.name(), Done::default());
    if console.may(CHECK_IDENTITY_PROVIDER).await {
        page.check = Some(sign_on_panel(console, name, runs).await);
    }
    if let Object::IdentityProvider(it) = provider
        && let Some(spec) = it.spec.as_ref().filter(|spec| !login::issuer(spec).is_empty())
    {
        let hint = format!(
            "It must be registered at the provider. {}",
            super::sign_on::admitted(&manifest::to_json(provider)["spec"])
        );
        page.product = Product::new("Callback URL", super::sign_on::callback(console), &hint);
        page.next = Purpose::SignOn { name }.corrections(console, login::client(spec).1).await;
    }
    page
}

pub(super) async fn sign_on_panel(console: &Console, name: &str, runs: bool) -> Html {
    let is_offered = console.logins.choices().iter().any(|choice| choice.name == name);
    let request = CheckIdentityProviderRequest { name: name.to_owned(), trial: is_offered.then(Default::default) };
    let checking = async {
        console.once().await?;
        console.call(CHECK_IDENTITY_PROVIDER, request).await
    };
    let (findings, trial) = match if runs { checking.await } else { Ok(CheckIdentityProviderResponse::default()) } {
        Ok(checked) => (checked.checks.iter().map(Finding::of_sign_on).collect(), checked.trial_url),
        Err(failure) => (vec![Finding::of_failure(&failure)], String::new()),
    };
    Html::of(&Panel {
        title: "Does it work?",
        about: match trial.is_empty() {
            true => "The gateway contacts the provider, and looks for a wrong URL, secret or certificate.",
            false => {
                "A trial log-in shows whether an account is admitted, and its User and Groups. It stores nothing, and you stay logged in."
            }
        },
        findings,
        action: url("/console/check-sign-on", &[("name", name)]),
        hidden: console.hidden_fields(),
        model: None,
        verb: if runs { "Check again" } else { "Check" },
        trial,
    })
}

/// The page at `?name=`.
pub(crate) async fn notifier(console: &Console) -> Outcome {
    require(console, CHECK_NOTIFIER).await?;
    let name = console.parameter("name");
    let is_sent = !console.field("request").is_empty();
    let check = Some(if is_sent { notifier_test(console, &name).await? } else { notifier_panel(console, &name) });
    let stored = console.find(Kind::Notifier, &name).await.map(|it| manifest::to_json(&it)).unwrap_or_default();
    let secret = stored["spec"]["webhook"]["fromSecret"].as_str().unwrap_or_default();
    let mut next = vec![("All notifications", "/console/notifications".to_owned())];
    next.extend(Purpose::Notifier { name: &name }.corrections(console, secret).await);
    Ok(console.page_every(0, "Test a Notifier", &Done { check, next, ..Done::default() }))
}

/// Sends a test, and returns the panel with its result.
pub(super) async fn notifier_test(console: &Console, name: &str) -> Result<Html, Failure> {
    console.once().await?;
    let CheckNotifierResponse { problem, warning, .. } =
        console.call(CHECK_NOTIFIER, CheckNotifierRequest { name: name.to_owned() }).await?;
    let (tone, label, detail) = match problem.as_str() {
        "" => ("good", "Delivered", "the receiver has accepted the message"),
        problem => ("bad", "Failed", problem),
    };
    let details = [detail, &warning].into_iter().filter(|it| !it.is_empty()).map(text::sentence).collect();
    let findings = vec![Finding { tone, label, subject: name.to_owned(), details }];
    Ok(Html::of(&Panel { findings, ..test_of(console, name) }))
}

pub(super) fn notifier_panel(console: &Console, name: &str) -> Html {
    Html::of(&test_of(console, name))
}

fn test_of(console: &Console, notifier: &str) -> Panel {
    Panel {
        title: "Do its messages arrive?",
        about: "The gateway sends the receiver one message, which says that it is a test.",
        findings: Vec::new(),
        action: url("/console/check-notifier", &[("name", notifier)]),
        hidden: console.hidden_fields(),
        model: None,
        verb: "Send a test",
        trial: String::new(),
    }
}

async fn require<Q, A>(console: &Console, method: Method<Q, A>) -> Result<(), Failure> {
    let refusal = || Failure::new(Code::PermissionDenied, "only an administrator or an owner of the team may do this");
    console.may(method).await.then_some(()).ok_or_else(refusal)
}
