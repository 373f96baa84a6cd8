//! Who may call the methods about tasks, and which other methods a task may call. A new method is closed to tasks.

use octelium_actors::{
    context_of,
    plans::policies_of,
    sessions::{SessionEntry, gate},
};
use octelium_policy::{Effect, Grpc, Origin, OwnedRequest, Policy, Reason};

use crate::{ClientInfo, Control, Inner, change::rights::CONTROL};

/// Those of the `ControlService` that keep to what is their caller's own.
pub const METHODS: [&str; 4] = ["CreateTask", "ListTasks", "GetTask", "EndTask"];
const USER: &str = "octelium.api.main.user.v1.MainService";
/// Of approvals, a task sees only its own, and can only take them back.
const ABOUT_ITSELF: [&str; 7] =
    ["GetStatus", "ListService", "GetService", "ListNamespace", "ListApproval", "GetApproval", "DecideApproval"];
/// It denies every method that changes something, but means administration. Clusters keep it as their first start made it.
const READ_ONLY: &str = "octelium-api-read-only";

/// How tasks bear on a call.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// Not at all.
    AsUsual,
    /// It needs no rule and no scope: see [`Control::admits_about_tasks`].
    UnlessDenied,
    /// A task calls it, and must not, whatever the rules say.
    Never,
}

impl Admission {
    pub fn of(session: &SessionEntry, method: Grpc<'_>) -> Self {
        if session.voice_session().is_some() {
            return Self::Never;
        }
        if method.service_full_name == CONTROL && METHODS.contains(&method.method) {
            return Self::UnlessDenied;
        }
        let is_about_itself = method.service_full_name == USER && ABOUT_ITSELF.contains(&method.method);
        // The API takes no bearer JWTs.
        let is_open = session.task.is_none() || is_about_itself && session.root().bearer.is_none();
        if is_open { Self::AsUsual } else { Self::Never }
    }
}

impl Control {
    /// Whether the Session is in good standing, and no rule denies it this call of one of the [`METHODS`].
    pub fn admits_about_tasks(&self, session: &SessionEntry, call: &OwnedRequest) -> bool {
        admits(&self.inner, session, call)
    }
}

/// Whether the Session could call `CreateTask` from this address.
pub(crate) fn may_start(inner: &Inner, session: &SessionEntry, from: &ClientInfo) -> bool {
    let (package, service) = CONTROL.rsplit_once('.').unwrap_or_default();
    let method = Grpc { package, service, service_full_name: CONTROL, method: "CreateTask" };
    admits(inner, session, &OwnedRequest { ip: from.ip.clone(), ..OwnedRequest::default() }.calling(method))
}

fn admits(inner: &Inner, session: &SessionEntry, call: &OwnedRequest) -> bool {
    let Some(route) = inner.store.views.routes.load().api.clone() else { return false };
    let counts = |policy: &&Policy| !matches!(&**policy.origin(), Origin::Named(named) if named.name == READ_ONLY);
    let policies = policies_of(&route, Some(session)).into_iter().map(|policy| &**policy).filter(counts);
    let context = context_of(&route, Some(session), Some(call), inner.store.now().unix_nanos());
    let decision = octelium_policy::decide(policies, &context);
    gate::closed_for_session(session).is_none()
        && (decision.effect == Effect::Allow || matches!(decision.reason, Reason::NoPolicyMatch))
}
