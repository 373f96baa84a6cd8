//! What resources are looked up by, so that no log-in, directory or team reads them all.

use std::{
    collections::{BTreeMap, BTreeSet},
    iter,
};

use octelium_api::{
    Kind, Object,
    budget::{self, Subject},
    core::{
        Budget, Credential, IdentityProvider, Service, Session, User, identity_provider::spec::group_rule,
        user::spec::Type,
    },
    kubernetes, llm, login, name, openapi, route,
    team::{self, Team},
};

use super::{Row, State};

/// An expression that compares the name of a Service has one of these words.
pub const SERVICE_NAME_SIGNS: [&str; 2] = ["service.metadata", "api.name"];

/// Something that resources have; Users, unless it says otherwise. Where there are two texts, the first is the name of an IdentityProvider.
#[derive(Debug, Clone, Copy)]
pub enum Term<'a> {
    /// `spec.email`.
    Address(&'a str),
    /// An identifier in `spec.authentication.identities`, in any ASCII case.
    Identity(&'a str, &'a str),
    /// The subject of a link.
    Subject(&'a str, &'a str),
    /// One of the [`login::aliases`] of a linked User, in any ASCII case.
    Alias(&'a str, &'a str),
    /// A provision by this provider that isn't deleted. Only HUMAN Users have it.
    Provisioned(&'a str),
    /// The user name, the external ID or an address of a provision, in any ASCII case.
    Attribute(&'a str, &'a str),
    /// The ID of a provision's group.
    Member(&'a str),
    /// The [Namespace](team::namespace_of) of a resource of any kind.
    Namespace(&'a str),
    /// A Group among the owners, viewers or members of a Namespace's team.
    TeamGroup(&'a str),
    /// A User among them.
    TeamUser(&'a str),
    /// The address of one of its invitations.
    TeamInvitation(&'a str),
    /// One of its `kubernetesNamespaces`.
    TeamKubernetes(&'a str),
    /// The team that a Budget of the cluster is for, or whose User or key it is for.
    BudgetFor(&'a str),
    /// The kind and the `namespace/name` of the object for which the controller of routes has written a Service or Secret.
    RouteOwner(&'a str, &'a str),
    /// A Service's `spec.listeners`, whatever they are.
    Listeners,
    /// Being a task, for a Session.
    Tasks,
    /// The uid of a task's User.
    TasksOf(&'a str),
    /// The team of a task's User.
    TasksIn(&'a str),
    /// Having a tunnel, for a Session.
    Connected,
    /// The ID of the log-in that a Session or Credential rests on.
    Login(&'a str),
    /// The provider of a task's JWT, by name, or of a Session without a log-in, by uid.
    IssuedBy(&'a str),
    /// The provider of one of `spec.authentication.identities`.
    IdentityAt(&'a str),
    /// The `status.countedSessionUID` of a Credential that was rotated. Before that, it is the uid of its only Session.
    CountedAs(&'a str),
    /// A Budget's `spec.for`.
    BudgetOf(Subject<'a>),
    /// Being for any Group, for a Budget.
    GroupBudgets,
    /// Counting requests, for a Budget.
    InRequests,
    /// A Service in `spec.services` of such a Budget.
    RequestsAt(&'a str),
    /// A Budget's `spec.models`, or a Service's block `llm`, whatever they are.
    Models,
    /// Having a [price](budget::has_price), for a Service.
    Prices,
    /// A Service's block `openapi`, whatever it is.
    OpenApi,
    /// One of [`SERVICE_NAME_SIGNS`] anywhere in a Service.
    ServiceNameSign,
    /// A name in one of these fields:
    ///
    /// - Of any kind: an attached Policy, or a parent of one.
    /// - Of a User: a Group in its `spec` or in a link. See [`State::possible_members`].
    /// - Of a Credential: a Service in `spec.grants`, or the Namespace in `spec.team`.
    /// - Of a Budget: a Service, or the User of an exception.
    /// - Of a Namespace: a shared Service.
    Names(Kind, &'a str),
    /// Attached or inline policies, for any kind.
    Policies,
    /// Inline policies, for any kind.
    InlinePolicies,
    /// The uid of a User that a Credential or Session records as a maker, perhaps of an earlier token. Its own User and `root` are
    /// left out, since they make most.
    Maker(&'a str),
    /// Exactly one [`Self::Maker`]. See [`State::makers`].
    OneMaker,
    /// More than one.
    SeveralMakers,
    /// The day since 1970 on which a Credential or its token expires.
    EndsOn(i64),
    /// `isSystemHidden`, for any kind.
    Hidden,
    /// Being owned by a custom resource in Kubernetes, for any kind.
    CustomResource,
}

impl Term<'_> {
    /// Names of providers have no spaces, so different terms have different texts.
    pub fn text(self) -> String {
        match self {
            Self::Address(address) => format!("address {address}"),
            Self::Identity(provider, identifier) => format!("identity {provider} {}", identifier.to_ascii_lowercase()),
            Self::Subject(provider, subject) => format!("subject {provider} {subject}"),
            Self::Alias(provider, alias) => format!("alias {provider} {}", alias.to_ascii_lowercase()),
            Self::Provisioned(provider) => format!("provisioned {provider}"),
            Self::Attribute(provider, value) => format!("attribute {provider} {}", value.to_ascii_lowercase()),
            Self::Member(group) => format!("member {group}"),
            Self::Namespace(name) => format!("namespace {name}"),
            Self::TeamGroup(name) => format!("team-group {name}"),
            Self::TeamUser(name) => format!("team-user {name}"),
            Self::TeamInvitation(address) => format!("team-invitation {address}"),
            Self::TeamKubernetes(name) => format!("team-kubernetes {name}"),
            Self::BudgetFor(name) => format!("budget-for {name}"),
            Self::RouteOwner(kind, object) => format!("route-owner {kind} {object}"),
            Self::Listeners => "listeners".to_owned(),
            Self::TasksIn(team) => format!("tasks-in {team}"),
            Self::Connected => "connected".to_owned(),
            Self::Login(id) => format!("login {id}"),
            Self::IssuedBy(provider) => format!("issued-by {provider}"),
            Self::IdentityAt(provider) => format!("identity-at {provider}"),
            Self::Tasks => "tasks".to_owned(),
            Self::TasksOf(user) => format!("tasks-of {user}"),
            Self::BudgetOf(subject) => {
                let (member, name) = subject.member().unwrap_or_default();
                ["budget-of", member, name].join(" ")
            }
            Self::CountedAs(session) => ["counted-as", session].join(" "),
            Self::GroupBudgets => "group-budgets".to_owned(),
            Self::InRequests => "in-requests".to_owned(),
            Self::RequestsAt(service) => ["requests-at", &name::canonical_service(service)].join(" "),
            Self::Prices => "prices".to_owned(),
            Self::Models => "models".to_owned(),
            Self::OpenApi => "openapi".to_owned(),
            Self::ServiceNameSign => "service-name-sign".to_owned(),
            Self::Names(Kind::Service, service) => ["names Service", &name::canonical_service(service)].join(" "),
            Self::Names(kind, name) => ["names", kind.name(), name].join(" "),
            Self::Policies => "policies".to_owned(),
            Self::InlinePolicies => "inline-policies".to_owned(),
            Self::Maker(user) => ["maker", user].join(" "),
            Self::OneMaker => "one-maker".to_owned(),
            Self::SeveralMakers => "several-makers".to_owned(),
            Self::EndsOn(day) => format!("ends-on {day}"),
            Self::Hidden => "hidden".to_owned(),
            Self::CustomResource => "custom-resource".to_owned(),
        }
    }
}

impl State {
    /// The rows that have any of these terms, each once and in the order of creation.
    pub fn rows_with_any(&self, kind: Kind, terms: &[Term<'_>]) -> Vec<Row> {
        in_order(&mut terms.iter().flat_map(|term| self.rows_with_term(kind, *term)))
    }

    /// The uid of each [`Term::Maker`]. Of the resources that have the same one, it reads only the first.
    pub fn makers(&self) -> BTreeSet<String> {
        let mut all = BTreeSet::new();
        for kind in [Kind::Credential, Kind::Session] {
            let mut own = BTreeSet::new();
            let mut entries = self.count_with_term(kind, Term::OneMaker);
            for row in self.rows_with_term(kind, Term::SeveralMakers) {
                let stored = row.read();
                entries += makers_of(&stored.object).len();
                own.extend(makers_of(&stored.object).into_iter().map(str::to_owned));
            }

            // Mostly one program has made nearly all, so the counts soon show that nobody is missing.
            let count = |uid: &str| self.count_with_term(kind, Term::Maker(uid));
            let mut explained: usize = own.iter().map(|uid| count(uid)).sum();
            let mut covered = BTreeSet::new();
            for row in self.rows_with_term(kind, Term::OneMaker) {
                if explained >= entries {
                    break;
                }
                if covered.contains(&row.order()) {
                    continue;
                }
                for uid in makers_of(&row.read().object) {
                    explained += if own.insert(uid.to_owned()) { count(uid) } else { 0 };
                    let rows = self.rows_with_term(kind, Term::Maker(uid)).take_while(|_| explained < entries);
                    covered.extend(rows.map(|row| row.order()));
                }
            }
            all.append(&mut own);
        }
        all
    }

    /// All Users in these Groups, and perhaps more, likewise. It searches all Users only if a directory fills one of the Groups.
    pub fn possible_members(&self, groups: &[&str]) -> Vec<Row> {
        let mut sources = Vec::new();
        for provider in self.list(Kind::IdentityProvider) {
            let Object::IdentityProvider(IdentityProvider { spec: Some(spec), .. }) = &provider.object else {
                continue;
            };
            for rule in spec.group_rules.iter().filter(|rule| spec.scim.is_some() && groups.contains(&&*rule.group)) {
                if let Some(group_rule::Type::From(source)) = &rule.r#type {
                    sources.push(memchr::memmem::Finder::new(source));
                }
            }
        }

        let provisioned = self.rows(Kind::User).take_while(|_| !sources.is_empty()).filter(|user| {
            let encoded = user.encode();
            sources.iter().any(|source| source.find(&encoded).is_some())
        });
        let listed = groups.iter().flat_map(|group| self.rows_with_term(Kind::User, Term::Names(Kind::Group, group)));
        in_order(&mut listed.chain(provisioned))
    }
}

fn in_order(rows: &mut dyn Iterator<Item = Row>) -> Vec<Row> {
    BTreeMap::from_iter(rows.map(|row| (row.order(), row))).into_values().collect()
}

/// The texts of a resource's terms.
pub fn of(object: &Object) -> Vec<String> {
    let mut terms = Vec::from_iter(team::namespace_of(object).map(Term::Namespace));
    if terms.is_empty() {
        terms.extend(team::limited_by(object).map(Term::BudgetFor));
    }
    if let Some(team) = Team::of(object) {
        terms.extend(team.groups().map(|name| Term::TeamGroup(name)));
        terms.extend(team.users().map(|name| Term::TeamUser(name)));
        terms.extend(team::invitations(object).iter().map(|invitation| Term::TeamInvitation(&invitation.email)));
        terms.extend(team.spec.kubernetes_namespaces.iter().map(|name| Term::TeamKubernetes(name)));
        terms.extend(team.spec.shared_services.iter().map(|share| Term::Names(Kind::Service, &share.name)));
    }
    if let Some((kind, owner)) = kubernetes::owner_kind(object).zip(kubernetes::owner(object)) {
        terms.push(Term::RouteOwner(kind, owner));
    }
    terms.extend((!route::listeners(object).is_empty()).then_some(Term::Listeners));
    if let Object::Session(Session { status: Some(status), .. }) = object
        && status.task.is_some()
    {
        terms.push(Term::Tasks);
        terms.extend(team::namespace_of(object).map(Term::TasksIn));
        terms.extend(status.user_ref.as_ref().map(|user| Term::TasksOf(&user.uid)));
    }
    add_authentication(object, &mut terms);
    if let Object::Credential(Credential { status: Some(status), .. }) = object
        && status.total_rotations > 1
    {
        terms.push(Term::CountedAs(&status.counted_session_uid));
    }
    add_service(object, &mut terms);
    add_names(object, &mut terms);
    add_policies(object, &mut terms);
    add_makers(object, &mut terms);
    add_conditions(object, &mut terms);
    terms.into_iter().map(Term::text).chain(of_user(object)).collect()
}

fn add_authentication<'a>(object: &'a Object, terms: &mut Vec<Term<'a>>) {
    let proof = match object {
        Object::Session(Session { status: Some(status), .. }) => {
            let of_token = status.parent_token.iter().map(|token| &*token.provider).filter(|name| !name.is_empty());
            let asserted = status.proof.iter().filter(|proof| proof.login_id.is_empty());
            let of_proof = asserted.filter_map(|proof| Some(&*proof.identity_provider_ref.as_ref()?.uid));
            terms.extend(of_token.chain(of_proof).map(Term::IssuedBy));
            terms.extend((status.is_connected || status.connection.is_some()).then_some(Term::Connected));
            &status.proof
        }
        Object::Credential(Credential { status: Some(status), .. }) => &status.proof,
        _ => return,
    };
    terms.extend(proof.iter().map(|proof| &*proof.login_id).filter(|id| !id.is_empty()).map(Term::Login));
}

fn add_service(object: &Object, terms: &mut Vec<Term<'_>>) {
    let Object::Service(Service { spec: Some(spec), .. }) = object else { return };
    terms.extend(llm::written_blocks(spec).next().map(|_| Term::Models));
    terms.extend(openapi::block(spec).map(|_| Term::OpenApi));
    terms.extend(budget::has_price(spec).then_some(Term::Prices));

    let encoded = object.encode();
    let has_sign = SERVICE_NAME_SIGNS.iter().any(|sign| memchr::memmem::find(&encoded, sign.as_bytes()).is_some());
    terms.extend(has_sign.then_some(Term::ServiceNameSign));
}

fn add_names<'a>(object: &'a Object, terms: &mut Vec<Term<'a>>) {
    match object {
        Object::User(user @ User { spec: Some(spec), .. }) => {
            let groups = spec.groups.iter().chain(login::links(user).iter().flat_map(|link| &link.groups));
            terms.extend(groups.map(|group| Term::Names(Kind::Group, group)));
        }
        Object::Credential(Credential { spec: Some(spec), .. }) => {
            terms.extend(spec.grants.iter().map(|service| Term::Names(Kind::Service, service)));
            terms.extend((!spec.team.is_empty()).then_some(Term::Names(Kind::Namespace, &spec.team)));
        }
        Object::Budget(Budget { spec: Some(spec), .. }) => {
            let subject = Subject::of(spec);
            terms.push(Term::BudgetOf(subject));
            terms.extend(matches!(subject, Subject::Group(_)).then_some(Term::GroupBudgets));
            terms.extend((!spec.models.is_empty()).then_some(Term::Models));
            terms.extend(spec.services.iter().map(|service| Term::Names(Kind::Service, service)));
            terms.extend(spec.exceptions.iter().map(|exception| Term::Names(Kind::User, &exception.user)));
            if budget::counts_requests(spec) {
                terms.push(Term::InRequests);
                terms.extend(spec.services.iter().map(|service| Term::RequestsAt(service)));
            }
        }
        _ => {}
    }
}

fn add_policies<'a>(object: &'a Object, terms: &mut Vec<Term<'a>>) {
    let has_inline = !object.inline_policies().is_empty();
    terms.extend(has_inline.then_some(Term::InlinePolicies));
    terms.extend((has_inline || !object.attached_policies().is_empty()).then_some(Term::Policies));

    for attached in object.attached_policies() {
        let with_parents = iter::successors(Some(attached.as_str()), |&child| name::parent_policy(child));
        terms.extend(with_parents.map(|policy| Term::Names(Kind::Policy, policy)));
    }
}

fn add_makers<'a>(object: &'a Object, terms: &mut Vec<Term<'a>>) {
    let makers = makers_of(object);
    terms.extend((makers.len() == 1).then_some(Term::OneMaker));
    terms.extend((makers.len() > 1).then_some(Term::SeveralMakers));
    terms.extend(makers.into_iter().map(Term::Maker));
}

/// The labels have a `uid:name` for each maker, or one uid.
fn makers_of(object: &Object) -> BTreeSet<&str> {
    let labels = ["token-makers", team::TOKEN_MAKER].map(|label| kubernetes::system_label(object, label));
    let words = labels.into_iter().flatten().flat_map(str::split_whitespace);
    let all = words.map(|word| word.split_once(':').unwrap_or((word, "")));
    let root = all.clone().find(|(_, name)| *name == "root").map(|(uid, _)| uid);
    all.map(|(uid, _)| uid).filter(|uid| root != Some(*uid) && object.owners().all(|owner| owner != *uid)).collect()
}

fn add_conditions(object: &Object, terms: &mut Vec<Term<'_>>) {
    terms.extend(object.metadata().filter(|metadata| metadata.is_system_hidden).map(|_| Term::Hidden));
    if kubernetes::owner(object).is_some() && kubernetes::owner_kind(object).is_none() {
        terms.push(Term::CustomResource);
    }

    if let Object::Credential(Credential { spec: Some(spec), status: Some(status), .. }) = object {
        let days = spec.expires_at.iter().chain(&status.token_expires_at).map(|at| at.seconds.div_euclid(86_400));
        terms.extend(days.min().map(Term::EndsOn));
    }
}

fn of_user(object: &Object) -> Vec<String> {
    let Object::User(user @ User { spec: Some(spec), .. }) = object else { return Vec::new() };
    let mut terms = Vec::from_iter((!spec.email.is_empty()).then_some(Term::Address(&spec.email)));
    terms.extend(login::identities(user).iter().map(|one| Term::Identity(&one.identity_provider, &one.identifier)));
    terms.extend(login::identities(user).iter().map(|one| Term::IdentityAt(&one.identity_provider)));
    terms.extend(login::links(user).iter().map(|link| Term::Subject(login::provider_of(link), &link.subject)));
    for provider in login::links(user).iter().map(login::provider_of) {
        terms.extend(login::aliases(user, provider).map(|alias| Term::Alias(provider, alias)));
    }
    for provision in login::provisions(user) {
        let provider = provision.identity_provider.as_str();
        terms.extend((!provision.is_deleted && spec.r#type() == Type::Human).then_some(Term::Provisioned(provider)));
        let addresses = provision.emails.iter().map(|email| &email.value);
        let values = [&provision.user_name, &provision.external_id].into_iter().chain(addresses);
        terms.extend(values.filter(|value| !value.is_empty()).map(|value| Term::Attribute(provider, value)));
        terms.extend(provision.groups.iter().map(|group| Term::Member(&group.id)));
    }
    let guests = login::provisions(user)
        .iter()
        .filter_map(|person| Some(Term::Attribute(&person.identity_provider, &login::guest_address(person)?).text()));
    terms.into_iter().map(Term::text).chain(guests).collect()
}
