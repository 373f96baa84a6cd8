//! Gates: checks of a Session that come before all policies. The request path uses them, and so does the control plane
//! to find out whether a change would lock its author out.

use octelium_api::core::{
    device,
    session::{spec::State, status},
};
use octelium_policy::Grpc;

use super::{SessionEntry, Standing, limits::Limit, scope};

/// A gate that is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gate {
    /// The Session waits for approval or was rejected.
    SessionNotActive(State),
    /// The Session was suspended.
    SessionLocked,
    /// The User was suspended.
    UserLocked,
    /// The User's team was suspended.
    TeamLocked,
    /// The User was switched off.
    UserDeactivated,
    /// A second factor must be used first.
    AuthenticationRequired,
    /// A second factor must be registered first.
    RegistrationRequired,
    /// The Device waits for approval or was rejected.
    DeviceNotActive,
    /// The Device was suspended.
    DeviceLocked,
    /// Only CLIENT Sessions reach Services that aren't public.
    ClientTypeInvalid,
    /// The Session's scopes don't reach this far.
    ScopeUnauthorized,
    /// The request is beyond the limits of a key or task.
    Limit(Limit),
}

impl Gate {
    /// As the access log spells it.
    pub fn name(self) -> &'static str {
        match self {
            Self::SessionNotActive(_) => "SESSION_NOT_ACTIVE",
            Self::SessionLocked => "SESSION_LOCKED",
            Self::UserLocked => "USER_LOCKED",
            Self::TeamLocked => "TEAM_LOCKED",
            Self::UserDeactivated => "USER_DEACTIVATED",
            Self::AuthenticationRequired => "AUTHENTICATOR_AUTHENTICATION_REQUIRED",
            Self::RegistrationRequired => "AUTHENTICATOR_REGISTRATION_REQUIRED",
            Self::DeviceNotActive => "DEVICE_NOT_ACTIVE",
            Self::DeviceLocked => "DEVICE_LOCKED",
            Self::ClientTypeInvalid => "SESSION_CLIENT_TYPE_INVALID",
            Self::ScopeUnauthorized => "SCOPE_UNAUTHORIZED",
            Self::Limit(limit) => limit.name(),
        }
    }
}

/// The first gate that is closed for a request to `service`. Expired Sessions and invalid tokens are refused before:
/// such a caller isn't authenticated.
pub fn closed_for_request(
    session: &SessionEntry,
    is_public: bool,
    service: &str,
    grpc: Option<Grpc<'_>>,
) -> Option<Gate> {
    if let Some(gate) = closed_for_call(session, service, grpc) {
        return Some(gate);
    }
    if !is_public && session.kind != status::Type::Client {
        return Some(Gate::ClientTypeInvalid);
    }
    if !scope::reaches(&session.scopes, service, grpc) {
        return Some(Gate::ScopeUnauthorized);
    }
    None
}

/// [`closed_for_session`], except that a Session which owes a second factor may ask who it is. The official client does
/// that before it offers one.
#[inline]
pub fn closed_for_call(session: &SessionEntry, service: &str, grpc: Option<Grpc<'_>>) -> Option<Gate> {
    let gate = closed_for_session(session)?;
    let asks_status = service == octelium_api::name::API_SERVICE
        && grpc.is_some_and(|call| call.package == "octelium.api.main.user.v1" && call.method == "GetStatus");
    if asks_status { closed_beside_factors(session) } else { Some(gate) }
}

/// The first gate that is closed for the Session, whatever it requests.
pub fn closed_for_session(session: &SessionEntry) -> Option<Gate> {
    closed(session, session.authenticator_action)
}

/// The same for a Session that is about to show or register a second factor.
pub fn closed_beside_factors(session: &SessionEntry) -> Option<Gate> {
    closed(session, status::AuthenticatorAction::Unset)
}

#[inline]
fn closed(session: &SessionEntry, action: status::AuthenticatorAction) -> Option<Gate> {
    use status::AuthenticatorAction as Action;
    if session.state != State::Active {
        return Some(Gate::SessionNotActive(session.state));
    }
    if session.is_locked {
        return Some(Gate::SessionLocked);
    }
    match session.principal.standing() {
        Standing::Locked => return Some(Gate::UserLocked),
        Standing::TeamLocked => return Some(Gate::TeamLocked),
        Standing::Good | Standing::Disabled | Standing::Deleted => {}
    }
    match action {
        Action::AuthenticationRequired => return Some(Gate::AuthenticationRequired),
        Action::RegistrationRequired => return Some(Gate::RegistrationRequired),
        _ => {}
    }
    match session.device.as_deref() {
        Some(device) if device.state != device::spec::State::Active => return Some(Gate::DeviceNotActive),
        Some(device) if device.is_locked => return Some(Gate::DeviceLocked),
        _ => {}
    }
    (!session.principal.standing().is_good()).then_some(Gate::UserDeactivated)
}

/// Why a Session isn't valid any more, whichever token is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// Its own life is over.
    Expired,
    /// The Credential that made it is disabled or locked.
    CredentialOff,
    /// The Credential that made it is expired.
    CredentialExpired,
    /// The provider that vouched for it is disabled, locked or deleted.
    ProviderOff,
    /// It is a task whose actor, or that of a task above it, is disabled, locked or deleted.
    ActorOff,
}

impl End {
    /// Whether it expired, and nobody ended it.
    pub fn is_expiry(self) -> bool {
        matches!(self, Self::Expired | Self::CredentialExpired)
    }

    /// For the log.
    pub fn reason(self) -> &'static str {
        match self {
            Self::Expired => "the Session is expired",
            Self::CredentialOff => "the Credential that made the Session is disabled or locked",
            Self::CredentialExpired => "the Credential that made the Session is expired",
            Self::ProviderOff => "the Session's IdentityProvider is off, has another issuer, or has ended the log-in",
            Self::ActorOff => "the User that acts in the task is disabled, locked or deleted",
        }
    }
}

/// Why a Session isn't valid any more; `None`: it is valid. This is asked at the start of a request and while it is in
/// flight, for calls of the control API too.
pub fn ended(session: &SessionEntry, now_unix: i64) -> Option<End> {
    if now_unix >= session.expires_unix {
        return Some(End::Expired);
    }
    if session.credential.is_off {
        return Some(End::CredentialOff);
    }
    if session.is_provider_off {
        return Some(End::ProviderOff);
    }
    if session.credential.expires_unix.is_some_and(|expires| now_unix >= expires) {
        return Some(End::CredentialExpired);
    }
    session.task.as_ref().is_some_and(|task| task.has_actor_left).then_some(End::ActorOff)
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::Arc;

    use octelium_api::{Object, Reference, core, core::user};
    use octelium_consensus::Stored;
    use octelium_policy::Reads;

    use super::*;
    use crate::{
        sessions::{Principal, UserEntry, entry::CredentialState},
        subject::{Resource, ResourceList},
    };

    fn resource(object: impl Into<Object>) -> Resource {
        Resource::new(Arc::new(Stored { object: object.into(), sealed: None, created_index: 1 }))
    }

    fn user(standing: Standing) -> Arc<UserEntry> {
        Arc::new(UserEntry {
            team_names: octelium_policy::Value::list(Vec::new()),
            reference: Reference::default(),
            uid_number: 0,
            kind: user::spec::Type::Workload,
            standing,
            teams: Arc::default(),
            ledger_uid: Default::default(),
            account_key: Default::default(),
            belongs_to_team: false,
            user: resource(core::User::default()),
            groups: ResourceList::new(Vec::new()),
            group_sizes: Box::default(),
            policies: Vec::new(),
            is_cached: false.into(),
        })
    }

    fn principal(standing: Standing) -> Principal {
        Principal::new(user(standing), &CredentialState::default(), Box::default())
    }

    pub(in crate::sessions) fn session() -> SessionEntry {
        SessionEntry {
            uid: 1,
            reference: Reference::default(),
            user: user(Standing::Good),
            principal: principal(Standing::Good),
            state: State::Active,
            kind: status::Type::Clientless,
            expires_unix: i64::MAX,
            is_locked: false,
            authenticator_action: status::AuthenticatorAction::Unset,
            scopes: Vec::new(),
            tokens: Vec::new(),
            credential: CredentialState::default(),
            key: None,
            last_use: None,
            is_provider_off: false,
            device: None,
            connection: None,
            bearer: None,
            task: None,
            session: resource(core::Session::default()),
            policies: Vec::new(),
            reads: Reads::default(),
            index: 0,
            was_hit: false.into(),
        }
    }

    #[test]
    fn gates_answer_in_their_order() {
        use status::AuthenticatorAction as Action;
        let action = |authenticator_action| SessionEntry { authenticator_action, ..session() };
        let cases = [
            ("open", session(), None),
            ("pending", SessionEntry { state: State::Pending, ..session() }, Some("SESSION_NOT_ACTIVE")),
            ("rejected", SessionEntry { state: State::Rejected, ..session() }, Some("SESSION_NOT_ACTIVE")),
            ("unknown", SessionEntry { state: State::Unknown, ..session() }, Some("SESSION_NOT_ACTIVE")),
            ("locked", SessionEntry { is_locked: true, ..session() }, Some("SESSION_LOCKED")),
            (
                "its User locked",
                SessionEntry { principal: principal(Standing::Locked), ..session() },
                Some("USER_LOCKED"),
            ),
            (
                "must authenticate",
                action(Action::AuthenticationRequired),
                Some("AUTHENTICATOR_AUTHENTICATION_REQUIRED"),
            ),
            ("must register", action(Action::RegistrationRequired), Some("AUTHENTICATOR_REGISTRATION_REQUIRED")),
            ("might authenticate", action(Action::AuthenticationRecommended), None),
            ("might register", action(Action::RegistrationRecommended), None),
            (
                "its User disabled",
                SessionEntry { principal: principal(Standing::Disabled), ..session() },
                Some("USER_DEACTIVATED"),
            ),
            (
                "locked, of a disabled User",
                SessionEntry { is_locked: true, principal: principal(Standing::Disabled), ..session() },
                Some("SESSION_LOCKED"),
            ),
            (
                "all of it",
                SessionEntry {
                    state: State::Pending,
                    is_locked: true,
                    principal: principal(Standing::Locked),
                    ..session()
                },
                Some("SESSION_NOT_ACTIVE"),
            ),
        ];
        for (name, session, expected) in cases {
            assert_eq!(closed_for_request(&session, true, "svc.default", None).map(Gate::name), expected, "{name}");
        }
        let private = closed_for_request(&session(), false, "svc.default", None).map(Gate::name);
        assert_eq!(private, Some("SESSION_CLIENT_TYPE_INVALID"));
        let client = SessionEntry { kind: status::Type::Client, ..session() };
        assert!(closed_for_request(&client, false, "svc.default", None).is_none());
    }
}
