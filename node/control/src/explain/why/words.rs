//! Says what has decided a request, and what to do about it.

use octelium_actors::teams::ShareRule;
use octelium_api::control::{
    ExplainedRule, Explanation,
    explained_rule::Outcome,
    explanation::{Cause, Verdict},
};
use octelium_api::source::Source;
use octelium_http::Code;

use super::{
    Recorded,
    approval::{self, APPROVED, REQUIRED},
    requirements,
    rules::DecidingRule,
};

/// Each gate's reason, what it means, and what opens it. `USER`, `SESSION`, `KEY` and `SERVICE` stand for names.
const GATES: [(&str, &str, &str); 20] = [
    (
        "SESSION_NOT_ACTIVE",
        "The Session waits for approval, or was rejected.",
        "Approve it: `octeliumctl set session SESSION spec.state=ACTIVE`.",
    ),
    ("SESSION_LOCKED", "The Session is locked.", "Lift the lock with `octeliumctl unlock session SESSION`."),
    (
        "TEAM_LOCKED",
        "The caller's team is suspended.",
        "An administrator can lift the lock with `octeliumctl unlock namespace`.",
    ),
    ("USER_LOCKED", "The User is locked.", "Lift the lock with `octeliumctl unlock user USER`."),
    (
        "USER_DEACTIVATED",
        "The User is disabled.",
        "Remove its `spec.isDisabled`, or activate it at the provider that provisions it.",
    ),
    (
        "AUTHENTICATOR_AUTHENTICATION_REQUIRED",
        "The Session hasn't shown its second factor.",
        "The person must log in again, and show it.",
    ),
    (
        "AUTHENTICATOR_REGISTRATION_REQUIRED",
        "The User must register a second factor first.",
        "The person can do that by logging in again.",
    ),
    (
        "DEVICE_NOT_ACTIVE",
        "The Session's Device waits for approval, or was rejected.",
        "Approve it with `octeliumctl approve device NAME`.",
    ),
    ("DEVICE_LOCKED", "The Session's Device is locked.", "Lift the lock with `octeliumctl unlock device NAME`."),
    (
        "SESSION_CLIENT_TYPE_INVALID",
        "The Service is private, and the Session isn't a client's.",
        "Call it through `octelium connect`, or give the Service `isPublic: true`.",
    ),
    (
        "SCOPE_UNAUTHORIZED",
        "The Session's scopes don't cover this Service or method.",
        "Use a key or a Session with a scope that does. No Policy can widen a scope.",
    ),
    (
        "TASK_PROVIDER",
        "The Service doesn't take the JWT or certificate that started the task.",
        "Add its provider to the Service's `bearerProviders` or `certificateProviders`.",
    ),
    ("TASK_VOICE", "A client secret only opens voice conversations.", "Use a key for other requests."),
    ("TASK_SERVICE", "The task's Services don't include this one.", "Start a task with another `--service`."),
    ("TASK_MODEL", "The task's models don't include this one.", "Start a task with another `--model`."),
    (
        "TASK_TOOL",
        "The task may only call the tools that it lists.",
        "Start a task with another `--tool`, or without one.",
    ),
    (
        "KEY_SERVICE",
        "The key's Services don't include this one.",
        "No Policy can widen a scope. Add the Service: `octeliumctl set key KEY services+=SERVICE`.",
    ),
    (
        "KEY_MODEL",
        "The key may only call the models that it lists.",
        "No Policy can widen a scope. Use another key, or add a model: `octeliumctl set key KEY models+=NAME`.",
    ),
    (
        "KEY_TOOL",
        "The key may only call the tools that it lists.",
        "No Policy can widen a scope. Use another key, or add a tool: `octeliumctl set key KEY tools+=NAME`.",
    ),
    (
        "KEY_TEAM",
        "The key works for one team, and the model admits its User only for another.",
        "Use a key for that other team, or add the key's team to the `allow` of the model or provider: `octeliumctl edit service SERVICE`.",
    ),
];

/// `open` or the closed gate. Only a caller with a Session meets gates.
pub(super) fn gates(reason: &str, has_session: bool) -> String {
    let closed = GATES.iter().find(|(name, ..)| *name == reason);
    closed.map_or(if has_session { "open" } else { "" }, |(name, ..)| name).to_owned()
}

/// Whether rules were asked in a decision with this reason.
pub(super) fn is_of_rules(reason: &str) -> bool {
    matches!(
        reason,
        "POLICY_MATCH" | "NO_POLICY_MATCH" | "POLICY_BUDGET" | "MODEL_LIST" | "MODEL_DATA" | "MCP_HANDSHAKE"
    ) || matches!(reason, REQUIRED | APPROVED)
}

/// A verdict, its cause, the summary and the advice.
pub(super) type Words = (Verdict, Cause, String, String);

/// Sets the verdict, its cause, the summary and the advice. So far, the verdict is that of gates and rules. `sources` are those of
/// the explanation's rules.
pub(super) fn conclude(
    all: &mut Explanation,
    sources: &[Source],
    rule: Option<&DecidingRule>,
    record: Option<&Recorded>,
) {
    let code = Code::ALL.iter().copied().find(|code| code.text() == all.code);
    let is_decided = !all.reason.is_empty() && all.verdict() == Verdict::Denied;
    let (verdict, cause, mut summary, advice) = match code {
        Some(code) if let Some(request) = record.and_then(Recorded::refused_request) => of_tool(all, code, request),
        Some(code) if let Some(words) = approval::ending(all, code, rule) => words,
        _ if all.reason == REQUIRED && (is_decided || code == Some(Code::Denied)) => approval::impossible(rule),
        _ if is_decided => denial(all, sources, rule),
        Some(code) => ending(all, code, record),
        None if all.verdict() == Verdict::NeedsApproval => approval::waiting(all, rule),
        None if all.verdict() == Verdict::Unknown => {
            let summary = format!("It depends on what the question leaves out: {}.", all.unknown.join(", "));
            (Verdict::Unknown, Cause::Policy, summary, "Ask again with that.".to_owned())
        }
        None if all.reason.is_empty() => {
            (Verdict::Unknown, Cause::None, "The request ended before it was decided.".to_owned(), String::new())
        }
        None => passing(all, rule),
    };
    match record.filter(|record| record.is_approved()).map(|record| approval::given(all, record, rule)) {
        Some(given) if verdict == Verdict::Allowed => summary = given,
        given => all.notes.extend(given),
    }
    all.set_verdict(verdict);
    all.set_cause(cause);
    (all.summary, all.advice) = (summary, advice);
}

/// Replaces advice that only others could follow. `foreign_rule`: the rule that decides, unless it is the team's.
pub(super) fn advise_team(all: &mut Explanation, foreign_rule: Option<&DecidingRule>, has_service: bool) {
    all.advice = match (all.cause(), foreign_rule) {
        (Cause::Policy, Some(DecidingRule { rule, share: None, .. })) if all.verdict() == Verdict::Denied => {
            format!("If it should pass, ask whoever manages {}.", rule.policy)
        }
        _ if has_service => return,
        (Cause::Budget, _) => "See what your team has spent with `octeliumctl get budget`.".to_owned(),
        (Cause::RateLimit | Cause::Guard | Cause::Schema | Cause::Plugin | Cause::Upstream | Cause::Gateway, _) => {
            format!("If it should pass, ask whoever runs Service `{}`.", all.service)
        }
        _ => return,
    };
}

/// "The rule `x` of Policy `y`", or as much of that as may be told.
pub(super) fn the_rule(deciding: Option<&DecidingRule>) -> String {
    let Some(DecidingRule { rule, source, is_requirement, .. }) = deciding else { return "A rule".to_owned() };
    match source {
        _ if *is_requirement => requirements::title(rule),
        Source::Allow { .. } | Source::Grants => format!("`{}` of {}", rule.name, rule.policy),
        _ if rule.name.is_empty() => format!("A rule of {}", rule.policy),
        _ => format!("The rule `{}` of {}", rule.name, rule.policy),
    }
}

fn denial(all: &Explanation, sources: &[Source], deciding: Option<&DecidingRule>) -> Words {
    if let Some((name, summary, advice)) = GATES.iter().find(|(name, ..)| *name == all.reason) {
        let mut advice = (*advice).to_owned();
        if name.starts_with("KEY_") && all.service == octelium_api::name::API_SERVICE {
            "A key with a scope may only ask about itself here. Log in, or use a key that administers."
                .clone_into(&mut advice);
        }
        // The names of models and tools are the caller's own text, which must not get into a command.
        let names = [("SESSION", &all.session), ("USER", &all.user), ("KEY", &all.key), ("SERVICE", &all.service)];
        for (word, name) in names.into_iter().filter(|(_, name)| !name.is_empty()) {
            advice = advice.replace(word, name);
        }
        let is_of_scope = ["SCOPE_", "TASK_", "KEY_"].iter().any(|start| name.starts_with(start));
        let cause = if is_of_scope { Cause::Scope } else { Cause::Gate };
        return (Verdict::Denied, cause, (*summary).to_owned(), advice);
    }
    let rule = deciding.map(|it| &it.rule);
    let failing = rule.filter(|rule| !rule.error.is_empty()).or(all
        .rules
        .iter()
        .find(|rule| rule.is_deciding)
        .filter(|_| all.decision_id.is_empty()));
    let error = failing.map_or("", |rule| &rule.error);
    let subject = the_rule(deciding);
    let source = deciding.map_or(&Source::Written, |it| &it.source);
    let (summary, advice) = match (all.reason.as_str(), rule) {
        ("PER_RESOURCE", _) => (
            "The call was let in, and then refused for a resource that it names.".to_owned(),
            format!("See which rule or role is missing: `octeliumctl auth can-i VERB KIND NAME --as {}`.", all.user),
        ),
        ("POLICY_MATCH", Some(rule)) if let Some(share) = deciding.and_then(|it| it.share) => {
            let team = &rule.resource;
            let what = match share {
                ShareRule::Shared | ShareRule::OtherService => "Service",
                ShareRule::OtherModel => "model",
                ShareRule::OtherTool => "tool",
                ShareRule::OtherOperation => "operation",
                ShareRule::OtherRequest => "host, path or method",
            };
            (
                format!("The caller belongs to team `{team}`, with which this {what} isn't shared."),
                format!("An administrator can add it to `spec.team.sharedServices` of Namespace `{team}`."),
            )
        }
        ("POLICY_MATCH", Some(rule)) if deciding.is_some_and(|it| it.is_requirement) && error.is_empty() => (
            format!("{subject} lets callers only read, and this request may change something."),
            requirements::remedy(rule),
        ),
        ("POLICY_MATCH", Some(rule)) if source.is_service_allow() && error.is_empty() => {
            not_listed(rule, "and no Policy can admit others")
        }
        ("POLICY_MATCH", Some(rule)) if source.is_allow() && error.is_empty() => not_listed(rule, "and so denies it"),
        ("NO_POLICY_MATCH", None) if let Some(rule) = unmatched_allow(all, sources) => {
            not_listed(rule, "and no other rule allows it")
        }
        ("POLICY_BUDGET", _) => (
            "The rules cost too much to evaluate.".to_owned(),
            "Make the last rule that was evaluated, or those before it, cheaper.".to_owned(),
        ),
        ("NO_POLICY_MATCH", Some(_)) => {
            (format!("No rule allows it. {subject} could have, but fails: {error}."), "Correct that rule.".to_owned())
        }
        ("NO_POLICY_MATCH", None) => (
            "No rule allows it.".to_owned(),
            "If it should pass, attach a Policy that allows it to the Service, the User or one of its Groups."
                .to_owned(),
        ),
        (_, Some(rule)) if rule.kind.is_empty() => {
            (format!("It is denied by {}.", rule.policy), "Restore what is missing, or correct it.".to_owned())
        }
        _ if !error.is_empty() => {
            (format!("{subject} fails, and so denies it: {error}."), "Correct that rule.".to_owned())
        }
        (_, Some(rule)) => (
            format!("{subject} denies it."),
            format!(
                "If it should pass, change that rule: `octeliumctl edit {} {}`.",
                rule.kind.to_ascii_lowercase(),
                rule.resource
            ),
        ),
        (_, None) => (format!("{subject} denies it."), "Ask an administrator.".to_owned()),
    };
    (Verdict::Denied, Cause::Policy, summary, advice)
}

/// The rule of the Service's own `allow`, if it was asked and hasn't matched.
pub(super) fn unmatched_allow<'e>(all: &'e Explanation, sources: &[Source]) -> Option<&'e ExplainedRule> {
    let mut rules = all.rules.iter().zip(sources);
    rules
        .find(|(rule, source)| source.is_service_allow() && rule.outcome() == Outcome::NotMatched)
        .map(|(rule, _)| rule)
}

/// The summary and the advice for a caller whom an `allow` leaves out.
fn not_listed(ExplainedRule { name, policy, resource, .. }: &ExplainedRule, consequence: &str) -> (String, String) {
    (
        format!("`{name}` of {policy} doesn't list the caller, {consequence}."),
        format!(
            "If it should pass, add the User or one of its Groups to `{name}`: `octeliumctl edit service {resource}`."
        ),
    )
}

/// An allowed request for which the gateway has no error of its own.
fn passing(all: &Explanation, rule: Option<&DecidingRule>) -> Words {
    let Explanation { plugin, status, service, .. } = all;
    let verdict = if *status >= 500 { Verdict::Failed } else { Verdict::Refused };
    if !plugin.is_empty() {
        let advice = format!("See what that plugin asks of a request: `octeliumctl get service {service} -o yaml`.");
        return (
            verdict,
            Cause::Plugin,
            format!("The plugin `{plugin}` answered it with the status {status}."),
            advice,
        );
    }
    if *status >= 400 && !all.upstreams.is_empty() {
        let summary = format!("The gateway let it pass, and the upstream answered with the status {status}.");
        return (verdict, Cause::Upstream, summary, "Look for the request in the upstream's own log.".to_owned());
    }
    let summary = match all.reason.as_str() {
        "POLICY_MATCH" if let Some(DecidingRule { rule, share: Some(_), .. }) = rule => {
            format!("The Service is shared with team `{}`, to which the caller belongs.", rule.resource)
        }
        "POLICY_MATCH" => format!("{} allows it.", the_rule(rule)),
        "CORS_PREFLIGHT" => "It is a CORS preflight, which the gateway answers itself.".to_owned(),
        "MODEL_DATA" => "The request names no model, and the rules would allow it for some.".to_owned(),
        "MODEL_LIST" => "The list of models needs no rule, as the caller may use some of them.".to_owned(),
        "MCP_HANDSHAKE" => "This MCP request needs no rule, as the caller may make some calls.".to_owned(),
        "PER_RESOURCE" => {
            "The call may begin, and each of its resources is decided by the rules and the caller's teams.".to_owned()
        }
        _ => "It needs no credential and no rule.".to_owned(),
    };
    (Verdict::Allowed, Cause::None, summary, String::new())
}

/// A recorded call of a tool whose request the Service of its API has refused.
fn of_tool(all: &Explanation, code: Code, (service, id): (&str, &str)) -> Words {
    let (verdict, cause, ..) = ending(all, code, None);
    let summary = format!("The tool's request to Service `{service}` has ended with `{}`.", code.text());
    (verdict, cause, summary, format!("Ask about that request: `octeliumctl why {id}`."))
}

/// A request that something other than gates and rules has ended.
fn ending(all: &Explanation, code: Code, record: Option<&Recorded>) -> Words {
    let Explanation { plugin, service, .. } = all;
    let the = |kind: &str| if plugin.is_empty() { format!("A {kind}") } else { format!("The {kind} `{plugin}`") };
    let counters = match all.call.iter().flat_map(|call| &call.budgets).find(|budget| budget.is_refusing) {
        Some(budget) if budget.is_resource => format!("`octeliumctl get budget {}`", budget.name),
        _ => format!("`octeliumctl get ratelimits {service}`"),
    };
    let (sentence, edit) =
        (code.sentence().replace("SERVICE", service), format!("`octeliumctl edit service {service}`"));
    let see = || format!("The manual explains `{}` on its page of errors.", code.text());
    let mismatch = |what: &str| {
        let advice = "Correct the field that the detail names. If the request is right, correct the document.";
        (Cause::Schema, format!("{what} doesn't match the Service's OpenAPI document."), advice.to_owned())
    };
    let step = record.map_or("", |record| record.text("/login/reason"));
    let (cause, summary, advice) = match code {
        _ if !step.is_empty() => {
            (Cause::Login, login(step, record), "Correct what the detail names, and log in again.".to_owned())
        }
        Code::Unauthenticated => {
            (Cause::Login, sentence, "Log in again, or send a valid key as `Authorization: Bearer KEY`.".to_owned())
        }
        Code::StepUpRequired => {
            (Cause::Login, sentence, format!("Or lower `authentication.minAAL` or `maxAge`: {edit}."))
        }
        Code::LoginFailed
        | Code::CertificateRequired
        | Code::SessionRevoked
        | Code::SessionExpired
        | Code::IssuerUnavailable => (Cause::Login, sentence, see()),
        Code::Denied if all.reason.is_empty() => (Cause::Login, "The log-in was refused.".to_owned(), see()),
        Code::Denied | Code::AccessWithdrawn | Code::MarkRefused | Code::ProviderClosed | Code::RouteClosed => (Cause::Policy, sentence, see()),
        Code::TeamLocked => {
            let team = octelium_api::name::split_service(service).1;
            (
                Cause::Gate,
                sentence,
                format!("An administrator can lift the lock: `octeliumctl unlock namespace {team}`."),
            )
        }
        Code::RateLimited if plugin == octelium_actors::rate_limiter::KeyLimit::NAME => (
            Cause::RateLimit,
            "The key's own rate limit is used up.".to_owned(),
            "Wait for `Retry-After`, or raise the limit with `octeliumctl set key NAME --rate-limit`.".to_owned(),
        ),
        Code::RateLimited => (
            Cause::RateLimit,
            format!("{} is used up.", the("rate limit")),
            format!("Wait for `Retry-After`, or raise the limit: {edit}."),
        ),
        Code::RateLimitUnavailable => (Cause::RateLimit, sentence, see()),
        Code::BudgetExceeded if let Some(task) = octelium_actors::router::models::budget::task_name(plugin) => (
            Cause::Budget,
            format!("The budget of task `{task}` has too little left."),
            "It never renews. Start a new task, with a higher `--budget` if the work needs it.".to_owned(),
        ),
        Code::BudgetExceeded if all.model.is_empty() && all.call.iter().all(|call| call.budgets.is_empty()) => (
            Cause::Budget,
            format!("{} is used up.", the("budget")),
            "See what is used with `octeliumctl get budgets`. Wait until it renews, or raise it.".to_owned(),
        ),
        Code::BudgetExceeded => (
            Cause::Budget,
            format!("{} has too little left.", the("budget")),
            format!("See what is used with {counters}. Wait, ask for fewer tokens, or raise the budget."),
        ),
        Code::BudgetHeld => (
            Cause::Budget,
            format!("{} is reserved by other requests.", the("budget")),
            format!("Try again in a few seconds, or see what is held with {counters}."),
        ),
        Code::Unbounded | Code::Unpriced => (Cause::Budget, sentence, see()),
        Code::GuardDenied => (
            Cause::Guard,
            format!("{} refused the request.", the("guard")),
            format!("Send it without what the guard found, or change the guard: {edit}."),
        ),
        Code::GuardBlocked => (
            Cause::Guard,
            format!("{} withheld the response.", the("guard")),
            format!("If it should pass, change the guard: {edit}."),
        ),
        Code::GuardFailed => (Cause::Guard, sentence, see()),
        Code::OperationUnknown => (
            Cause::Schema,
            sentence,
            format!("Correct the path or the document, or check `http.openapi.basePath` and `allowUnknown`: {edit}."),
        ),
        Code::ParameterMismatch => mismatch("A parameter"),
        Code::MediaTypeMismatch => (
            Cause::Schema,
            sentence,
            "Send a `Content-Type` that the operation lists, or add this one to the document.".to_owned(),
        ),
        Code::McpToolUnpinned => (
            Cause::Gateway,
            sentence,
            format!("Review the difference with `octeliumctl mcp pin {service}`, and apply what it prints."),
        ),
        Code::BodyMismatch if plugin.is_empty() => mismatch("The body"),
        Code::BodyMismatch => (
            Cause::Schema,
            format!("The body doesn't match the schema of `{plugin}`."),
            format!("Correct the body, or the schema: {edit}."),
        ),
        Code::ScriptFailed => {
            (Cause::Plugin, format!("{} failed.", the("Lua script")), format!("Correct the script: {edit}."))
        }
        Code::ProcessorFailed | Code::AuthorizerFailed | Code::ConditionFailed | Code::EditRefused => {
            (Cause::Plugin, sentence, see())
        }
        Code::PathInvalid => (
            Cause::Request,
            sentence,
            "No setting admits it, as rules and the upstream could read it differently. Have the client write `%` as `%25`, and \
             leave out `.` and `..` segments and control characters."
                .to_owned(),
        ),
        Code::ServiceDisabled => {
            (Cause::Gateway, sentence, format!("Enable it: `octeliumctl set service {service} spec.isDisabled=false`."))
        }
        Code::HostUnknown => (
            Cause::Request,
            sentence,
            "Use a URL from `octeliumctl get services`, or add this name to a Service's `hostnames`. A client of S3 needs path-style \
             addresses."
                .to_owned(),
        ),
Code::EgressHostUnlisted => (Cause::Request, sentence, format!("Give the host a Service, or add it to `spec.egress`, where it gets this one's credential: {edit}.")),
        Code::RouteUnknown if !all.reason.is_empty() && all.kubernetes_object.is_empty() => (
            Cause::Request,
            sentence,
            format!("Correct the request, or give the Service a rule for it or a default upstream: {edit}."),
        ),
        Code::UpstreamMissing => (Cause::Gateway, sentence, format!("Give it one: {edit}.")),
        Code::UpstreamUnreachable | Code::UpstreamClosed | Code::UpstreamTimeout => (
            Cause::Upstream,
            sentence,
            "Check that the upstream runs, and that the nodes reach it at this address.".to_owned(),
        ),
        Code::CircuitOpen => (Cause::Upstream, sentence, format!("See why it fails: `octeliumctl get upstreams {service}`.")),
        _ if code.text().starts_with("UPSTREAM_") => (Cause::Upstream, sentence, see()),
        _ if code.status().is_client_error() => (Cause::Request, sentence, see()),
        _ => (Cause::Gateway, sentence, see()),
    };
    let verdict = match cause {
        _ if code == Code::GuardBlocked => Verdict::Refused,
        _ if code.status().is_server_error() || all.status >= 500 && cause == Cause::Login => Verdict::Failed,
        Cause::Login | Cause::Policy => Verdict::Denied,
        _ => Verdict::Refused,
    };
    (verdict, cause, summary, advice)
}

fn login(reason: &str, record: Option<&Recorded>) -> String {
    let provider = record.map_or("", |record| record.text("/login/provider"));
    let through = if provider.is_empty() { String::new() } else { format!(" through `{provider}`") };
    let known = crate::identity::login::Reason::ALL.iter().find(|known| known.text() == reason);
    let first = known.and_then(|known| known.sentence().split_inclusive('.').next()).unwrap_or_default();
    format!("The log-in{through} failed with `{reason}`. {first}").trim_end().to_owned()
}
