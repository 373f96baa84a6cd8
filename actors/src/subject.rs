//! Resources as policies see them: converted when the first rule asks, then kept.

use std::sync::{Arc, LazyLock, OnceLock};

use octelium_api::{
    Kind, Object,
    core::{
        Session,
        session::{Status, status::MarkSource},
    },
    long_form, team,
};
use octelium_consensus::Stored;
use octelium_policy::{Context, Request, Subject, Value};

use crate::{
    access,
    router::Route,
    sessions::{SessionEntry, TaskLink},
};

static NO_CLAIMS: LazyLock<Value> = LazyLock::new(|| Value::Map(Arc::default()));

/// What policies and rules see as `ctx`; without a request where only the caller and the Service are known.
pub fn context_of<'a>(
    route: &'a Route,
    session: Option<&'a SessionEntry>,
    request: Option<&'a dyn Request>,
    now_unix_nanos: i64,
) -> Context<'a> {
    let subject = |subject: &'a dyn Subject| subject;
    Context {
        request,
        model: None,
        prospect: None,
        unknown: None,
        with_shadows: false,
        service_view: Some(route),
        caller_policies: session.map(|session| [&session.policies[..], &session.user.policies]),
        team: route.team(),
        needs_explicit_rules: route.needs_explicit_rules && !session.is_some_and(access::is_root),
        session: session.map(|session| subject(&session.session)),
        user: session.map(|session| subject(&session.user.user)),
        groups: session.map(|session| subject(&session.user.groups)),
        teams: session.map(|session| subject(&session.user.team_names)),
        device: session.and_then(|session| session.device.as_ref()).map(|device| subject(&device.device)),
        claims: Some(
            session.and_then(|session| session.root().bearer.as_ref()).map_or(&*NO_CLAIMS, |bearer| &bearer.claims),
        ),
        service: Some(&route.service),
        namespace: route.namespace_subject.as_ref().map(|namespace| subject(namespace)),
        upstream: None,
        api: None,
        now_unix_nanos,
    }
}

/// One resource.
pub struct Resource {
    stored: Arc<Stored>,
    value: OnceLock<Value>,
    /// What other teams see of it, which for a Service or Namespace is its outline. Few ever need that, so it is boxed.
    abridged: OnceLock<Box<Value>>,
    /// The [digests](crate::versions) of the route or the Session's entry that holds it.
    pub(crate) digests: OnceLock<[u32; 3]>,
    /// See [`Subject::parent`].
    parent: Option<Arc<Self>>,
    /// Set if it is `ctx.session` for a task's request. `stored` is then the root's.
    overlay: Option<Box<TaskOverlay>>,
}

/// What `ctx.session` of a task has in place of its root's. A Session can be large and have hundreds of tasks, so the rest is shared.
#[derive(Clone)]
struct TaskOverlay {
    root: Arc<SessionEntry>,
    /// `None` where rules are evaluated for the root.
    link: Option<Arc<TaskLink>>,
    marks: Arc<[MarkSource]>,
}

impl TaskOverlay {
    fn value(&self) -> Value {
        let mut status = Status { task: self.link.as_deref().map(TaskLink::for_rules), ..Status::default() };
        set_marks(&mut status, &self.marks);
        let own = Value::from_object(&Object::Session(Session { status: Some(status), ..Session::default() }));
        let mut replaced = members_of(status_of(&own));
        replaced.retain(|(name, _)| matches!(&**name, "task" | "marks" | "markSources"));
        let root = self.root.session.value();
        let merged = Value::map(members_of(status_of(root)).into_iter().chain(replaced));
        Value::map(members_of(Some(root)).into_iter().chain([(Arc::from("status"), merged)]))
    }
}

fn status_of(session: &Value) -> Option<&Value> {
    let Value::Map(members) = session else { return None };
    members.get("status")
}

fn members_of(value: Option<&Value>) -> Vec<(Arc<str>, Value)> {
    let Some(Value::Map(members)) = value else { return Vec::new() };
    members.iter().map(|(name, member)| (name.clone(), member.clone())).collect()
}

fn set_marks(status: &mut Status, sources: &[MarkSource]) {
    status.marks = sources.iter().map(|source| source.mark.clone()).collect();
    status.mark_sources = sources.to_vec();
}

impl Resource {
    /// Nothing is converted yet.
    pub fn new(stored: Arc<Stored>) -> Self {
        Self {
            stored,
            value: OnceLock::new(),
            abridged: OnceLock::new(),
            digests: OnceLock::new(),
            parent: None,
            overlay: None,
        }
    }

    /// The `ctx.session` of the last task of `chain`: the root's Session, with that task's `status.task` and these marks.
    pub(crate) fn of_task(root: &Arc<SessionEntry>, chain: &[Arc<TaskLink>], marks: &Arc<[MarkSource]>) -> Self {
        let overlay = TaskOverlay { root: root.clone(), link: chain.last().cloned(), marks: marks.clone() };
        let parent = chain.split_last().map(|(_, above)| Arc::new(Self::of_task(root, above, marks)));
        Self { parent, overlay: Some(Box::new(overlay)), ..Self::new(root.session.stored.clone()) }
    }

    /// This `ctx.session` with other marks, for its ancestors too.
    #[must_use]
    pub fn with_marks(&self, sources: &[MarkSource]) -> Self {
        if let Some(overlay) = self.overlay.as_deref() {
            let overlay = Box::new(TaskOverlay { marks: Arc::from(sources), ..overlay.clone() });
            let parent = self.parent.as_ref().map(|parent| Arc::new(parent.with_marks(sources)));
            return Self { parent, overlay: Some(overlay), ..Self::new(self.stored.clone()) };
        }
        let mut stored = Stored::clone(&self.stored);
        if let Object::Session(session) = &mut stored.object {
            set_marks(session.status.get_or_insert_default(), sources);
        }
        Self::new(Arc::new(stored))
    }

    /// The resource itself.
    pub fn stored(&self) -> &Arc<Stored> {
        &self.stored
    }
}

impl Subject for Resource {
    fn value(&self) -> &Value {
        self.value.get_or_init(|| match &self.overlay {
            Some(overlay) => overlay.value(),
            None => Value::from_object(&self.stored.object),
        })
    }

    fn parent(&self) -> Option<&dyn Subject> {
        Some(self.parent.as_deref()?)
    }

    fn outline(&self) -> &Value {
        let object = &self.stored.object;
        let spec = match object {
            Object::Service(service) => service.spec.as_ref(),
            Object::Namespace(_) => None,
            _ => return self.value(),
        };
        self.abridged
            .get_or_init(|| {
                let member =
                    |outer: &'static str, inner: &str, text: &str| (outer, Value::map([(inner, Value::string(text))]));
                let mode = spec.map(|spec| member("spec", "mode", long_form::mode(spec).as_str_name()));
                Box::new(Value::map([member("metadata", "name", object.name())].into_iter().chain(mode)))
            })
            .as_ref()
    }

    fn value_for(&self, team: &str) -> &Value {
        let object = &self.stored.object;
        // Only policies meet the Services of others, and they abridge those themselves.
        if matches!(object.kind(), Kind::Service | Kind::Namespace) || team::namespace_of(object) == Some(team) {
            return self.value();
        }
        self.abridged.get_or_init(|| Box::new(self.value().abridged())).as_ref()
    }
}

/// A list of resources, e.g. the Groups of a User.
pub struct ResourceList {
    stored: Vec<Arc<Stored>>,
    value: OnceLock<Value>,
    abridged: OnceLock<Box<Value>>,
}

impl ResourceList {
    /// Nothing is converted yet.
    pub fn new(stored: Vec<Arc<Stored>>) -> Self {
        Self { stored, value: OnceLock::new(), abridged: OnceLock::new() }
    }

    /// The resources themselves.
    pub fn stored(&self) -> &[Arc<Stored>] {
        &self.stored
    }

    /// The names of the resources.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.stored.iter().map(|stored| stored.object.name())
    }
}

impl Subject for ResourceList {
    fn value(&self) -> &Value {
        self.value
            .get_or_init(|| Value::list(self.stored.iter().map(|stored| Value::from_object(&stored.object)).collect()))
    }

    /// No team owns a Group.
    fn value_for(&self, _: &str) -> &Value {
        self.abridged.get_or_init(|| Box::new(self.value().abridged())).as_ref()
    }
}

/// `ctx.teams` of a User in these Namespaces. A suspended team gives its members nothing.
pub fn team_names<'a>(namespaces: impl IntoIterator<Item = &'a Arc<Stored>>) -> Value {
    let teams = namespaces.into_iter().filter_map(|namespace| team::Team::of(&namespace.object));
    Value::list(teams.filter(|team| !team.is_locked).map(|team| Value::string(team.name)).collect())
}

/// A connected Session as `ctx.upstream`.
pub fn upstream_of(session: &SessionEntry) -> Value {
    let user = &session.user;
    let members = [("session", session.session.value()), ("user", user.user.value()), ("groups", user.groups.value())];
    Value::map(members.map(|(name, value)| (name, value.clone())))
}
