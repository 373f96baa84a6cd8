//! The methods that a caller may begin although no Policy allows them as a whole. Only a method that limits itself to the caller's
//! [`Rights`](super::Rights) belongs here.

use octelium_api::{Kind, team::Role};
use octelium_policy::Grpc;

use super::{Action, CONTROL, CORE, Verb};

const USER: &str = "octelium.api.main.user.v1.MainService";

#[derive(Debug, Clone, Copy)]
pub(super) enum Need {
    /// It decides each resource, so this role in any team will do, or a rule on `ctx.api`.
    Resources(Role),
    /// It keeps to the caller's [`Scope`](super::Scope), and needs this role in any team.
    Report(Role),
    /// The same for viewers. Beside that, or in its place, it shows what is the caller's own.
    ReportOrOwn,
    /// It shows only what [`Rights::require_own`](super::Rights::require_own) covers, to a person or a key.
    Own,
    /// It acts only for whom [`Rights::require_person`](super::Rights::require_person) returns.
    Person,
    /// It keeps to what is its caller's own, or what other methods would let the caller do.
    Session,
}

impl Need {
    /// The role in whose teams it reports.
    pub fn role_in_report(self) -> Option<Role> {
        match self {
            Self::Report(role) => Some(role),
            Self::ReportOrOwn => Some(Role::Viewer),
            Self::Resources(_) | Self::Own | Self::Person | Self::Session => None,
        }
    }
}

pub(super) fn need(method: Grpc<'_>) -> Option<Need> {
    Some(match (method.service_full_name, method.method) {
        (CORE, _) => match action(method)?.verb {
            Verb::Get | Verb::List => Need::Resources(Role::Viewer),
            Verb::Create | Verb::Update | Verb::Delete => Need::Resources(Role::Owner),
        },
        (CONTROL, "Apply" | "Rollback" | "SetLock") => Need::Resources(Role::Owner),
        (CONTROL, "ListRevisions" | "GetRevision" | "WaitForIndex" | "WaitForChange" | "GetConsoleLink") => {
            Need::Resources(Role::Viewer)
        }
        (CONTROL, "ReadAccessLog" | "SummarizeAccessLog" | "SummarizeUsage" | "ExplainDecision") => Need::ReportOrOwn,
        (USER, "GetStatus") => Need::Own,
        (CONTROL, "ListBalances") => Need::Own,
        (CONTROL, "ListOfferedModels") => Need::Person,
        (CONTROL, "CreatePersonalKey" | "ListOwnKeys" | "GetOwnKey" | "RevokeOwnKey") => Need::Person,
        (
            CONTROL,
            "GetTraffic" | "ListServiceHealth" | "ListTargets" | "ListRateLimits" | "GetCacheStats" | "ListPrices"
            | "ListBatches" | "ExplainRequest" | "ListAccess",
        ) => Need::Report(Role::Viewer),
        (CONTROL, "PurgeCache" | "ResetRateLimits" | "ReleaseRateLimits" | "PreviewTools" | "CheckModels") => {
            Need::Report(Role::Owner)
        }
        (CONTROL, "CheckDependencies" | "CheckNotifier" | "ReadCallContent" | "ReplayAccessLog" | "CompareAccess") => {
            Need::Report(Role::Owner)
        }
        (CONTROL, "CheckService") => Need::Report(Role::Owner),
        (CONTROL, "ChangeTeamMembers") => Need::Resources(Role::Owner),
        (CONTROL, "ListOwnTeams" | "JoinTeam" | "LeaveTeam") => Need::Person,
        (CONTROL, "ListTeamMembers" | "GetOffboarding") => Need::Report(Role::Viewer),
        (CONTROL, "ListPermissions" | "ListEvents" | "ClearMarks") => Need::Session,
        (CONTROL, "CreateTask" | "ListTasks" | "GetTask" | "EndTask") => Need::Session,
        _ => return None,
    })
}

/// What the name of a method of the core API tells.
pub(super) fn action(method: Grpc<'_>) -> Option<Action<'static>> {
    let name = match (method.service_full_name, method.method) {
        (CORE, "GenerateCredentialToken") => "UpdateCredential",
        (CORE, name) => name,
        _ => return None,
    };
    let of = |verb: Verb| Some(Action::named(verb, name.strip_prefix(verb.prefix())?.parse::<Kind>().ok()?, ""));
    Verb::ALL.into_iter().find_map(of)
}

/// `service` is the full name.
pub(super) fn named<'a>(service: &'a str, method: &'a str) -> Grpc<'a> {
    let (package, short) = service.rsplit_once('.').unwrap_or_default();
    Grpc { package, service: short, service_full_name: service, method }
}
