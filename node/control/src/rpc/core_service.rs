//! The official API for administrators: `octelium.api.main.core.v1.MainService`.

use std::{sync::Arc, time::Duration};

use aws_lc_rs::digest;
use octelium_api::{
    Kind, Object,
    core::{main_service_server::MainService, *},
    duration, long_form,
    meta::{CommonListOptions, DeleteOptions, GetOptions, ObjectReference, OperationResult},
    name, status, task,
};
use octelium_consensus::{
    Expected, Row, State,
    spawn::spawn_blocking,
    state::{Term, footprint},
};
use prost::Message;
use tonic::{Code, Extensions, Request, Response, Status, metadata::MetadataMap};
use uuid::Uuid;

use crate::{
    Inner,
    change::{
        draft::Draft,
        list::{self, contains},
        memory::{Requester, Reserved, UNRESERVED_READ_BYTES_MAX, estimate},
        plan::{Actor, Mode, Proposal},
        rejection::Rejection,
        rights::Verb,
    },
    explain::review::report,
    identity::auth::{generate, token_end},
    notify,
    reports::budgets::{self, Read},
    resources::{
        apply::report::Report,
        listing::{self, Hints, Listing},
        paging::{Page, Query},
    },
    rpc::{
        call::{actor, flag, report},
        serve::serve,
    },
};

const SERVICE: &str = "octelium.api.main.core.v1.MainService";
/// Many gRPC clients accept only 8 KiB of metadata.
const WARNING_BYTES_MAX: usize = 4 << 10;

/// Serves `octelium.api.main.core.v1.MainService`.
pub struct CoreApi(pub Arc<Inner>);

/// The uids of what the wanted resources belong to.
type Owners = Vec<String>;

/// What a kind's list can be narrowed to.
trait Narrow: Send {
    /// The owners whose resources are wanted; empty: all.
    ///
    /// # Errors
    /// If a resource that it is narrowed by doesn't exist.
    fn narrow(&self, _: &State, _: &Actor) -> Result<Owners, Rejection> {
        Ok(Owners::default())
    }

    /// Whether a resource of those owners is wanted.
    fn wants(&self, _: &Object) -> bool {
        true
    }

    /// The same for a compressed kind, of which a long list doesn't ask [`Self::wants`] about each.
    fn hints(&self) -> Hints<'_> {
        Hints::default()
    }
}

impl Narrow for ListNamespaceOptions {
    fn wants(&self, object: &Object) -> bool {
        contains(object.name(), &self.search) && (!self.is_team || octelium_api::team::Team::of(object).is_some())
    }
}

impl Narrow for ListUserOptions {
    fn wants(&self, object: &Object) -> bool {
        let Object::User(User { spec: Some(spec), .. }) = object else { return self.search.is_empty() };
        let is_found = contains(object.name(), &self.search) || contains(&spec.email, &self.search);
        is_found && is_of_team(object, &self.team) && object.name().starts_with(&self.name_prefix)
    }

    fn hints(&self) -> Hints<'_> {
        team_hints(&self.team, &self.search, &self.name_prefix)
    }
}
impl Narrow for ListRegionOptions {}

/// Lists that can be searched by name.
macro_rules! search {
    ($($options:ident),*) => {
        $(impl Narrow for $options {
            fn wants(&self, object: &Object) -> bool {
                contains(object.name(), &self.search)
            }

            fn hints(&self) -> Hints<'_> {
                Hints { search: &self.search, searches_only_name: true, ..Hints::default() }
            }
        })*
    };
}

search!(ListGroupOptions, ListBudgetOptions, ListPolicyOptions, ListSecretOptions);
search!(ListConfigOptions, ListIdentityProviderOptions, ListNotifierOptions);

/// Lists that can be narrowed to what belongs to one resource.
macro_rules! narrow {
    ($($options:ident by $($reference:ident ($kind:ident, $path:literal)),* $(where $wants:path $(, $hints:path)?)?;)*) => {
        $(impl Narrow for $options {
            fn narrow(&self, state: &State, actor: &Actor) -> Result<Owners, Rejection> {
                let mut owners = Owners::default();
                $(owners.extend(filter(state, actor, Kind::$kind, self.$reference.as_ref(), $path)?);)*
                Ok(owners)
            }

            $(fn wants(&self, object: &Object) -> bool {
                $wants(self, object)
            }

            $(fn hints(&self) -> Hints<'_> {
                $hints(self)
            })?)?
        })*
    };
}

narrow! {
    ListServiceOptions by namespace_ref (Namespace, "namespaceRef"), region_ref (Region, "regionRef") where wants_service;
    ListCredentialOptions by user_ref (User, "userRef") where wants_credential, credential_hints;
    ListSessionOptions by user_ref (User, "userRef") where wants_session, session_hints;
    ListDeviceOptions by user_ref (User, "userRef");
    ListAuthenticatorOptions by user_ref (User, "userRef");
    ListGatewayOptions by region_ref (Region, "regionRef");
}

/// The uid of what a list is filtered by; `None` if it isn't.
fn filter(
    state: &State,
    actor: &Actor,
    kind: Kind,
    by: Option<&ObjectReference>,
    path: &str,
) -> Result<Option<String>, Rejection> {
    let Some(by) = by else { return Ok(None) };
    let found = match &actor.rights {
        // A team must not learn which names exist outside it.
        Some(rights) if rights.is_by_role() => rights.find(state, (Verb::Get, kind), (&by.uid, &by.name), path),
        Some(rights) if kind == Kind::User => {
            list::find(state, kind, &by.uid, &rights.user_name(state, &by.name, path)?, path)
        }
        _ => list::find(state, kind, &by.uid, &by.name, path),
    };
    found.map(|stored| Some(stored.object.uid().to_owned()))
}

/// A page is copied, and then encoded.
async fn reserve_page(actor: &Actor, rows: &[Row]) -> Result<Reserved, Rejection> {
    match rows.iter().map(|row| footprint::of(&row.read().object)).sum::<usize>() {
        ..=UNRESERVED_READ_BYTES_MAX => Ok(Reserved::default()),
        bytes => Requester::of(actor.rights.as_deref()).reserve(bytes + bytes / 2, "this page of the list").await,
    }
}

fn wants_service(options: &ListServiceOptions, object: &Object) -> bool {
    let has_mode = || matches!(object, Object::Service(Service { spec: Some(spec), .. }) if i32::from(long_form::mode(spec)) == options.mode);
    contains(object.name(), &options.search) && (options.mode == 0 || has_mode())
}

fn wants_credential(options: &ListCredentialOptions, object: &Object) -> bool {
    let has_user = || matches!(object, Object::Credential(Credential { spec: Some(spec), .. }) if contains(&spec.user, &options.search));
    let has_display_name = || object.metadata().is_some_and(|it| contains(&it.display_name, &options.search));
    let is_found = contains(object.name(), &options.search) || has_user() || has_display_name();
    is_found && is_of_team(object, &options.team) && object.name().starts_with(&options.name_prefix)
}

/// Any resource is, if `team` is empty.
fn is_of_team(object: &Object, team: &str) -> bool {
    team.is_empty() || octelium_api::name::suffix(object.name()) == Some(team)
}

/// Tasks have their own list, and would bury the log-ins.
fn wants_session(options: &ListSessionOptions, object: &Object) -> bool {
    let is_connected = || matches!(object, Object::Session(Session { status: Some(it), .. }) if it.is_connected);
    task::of(object).is_none() && (!options.is_connected || is_connected()) && contains(object.name(), &options.search)
}

fn team_hints<'a>(team: &'a str, search: &'a str, name_prefix: &'a str) -> Hints<'a> {
    Hints { required: (!team.is_empty()).then_some(Term::Namespace(team)), search, name_prefix, ..Hints::default() }
}

fn credential_hints(options: &ListCredentialOptions) -> Hints<'_> {
    team_hints(&options.team, &options.search, &options.name_prefix)
}

fn session_hints(options: &ListSessionOptions) -> Hints<'_> {
    Hints {
        required: options.is_connected.then_some(Term::Connected),
        excluded: Some(Term::Tasks),
        search: &options.search,
        searches_only_name: true,
        name_prefix: "",
    }
}

impl CoreApi {
    async fn page(
        &self,
        actor: &Actor,
        query: Query,
        common: CommonListOptions,
        options: Box<dyn Narrow>,
    ) -> Result<Page, Status> {
        let kind = query.kind;
        let inner = self.0.clone();
        let actor = actor.clone();
        let read = move || {
            inner.pages.read(query, common, &inner.store.state(), &[kind], |state| {
                let listing = Listing {
                    kind,
                    rights: actor.rights.as_deref(),
                    owners: &options.narrow(&State::clone(state), &actor)?,
                    wants: &|object| options.wants(object),
                    hints: options.hints(),
                    order: common.order_by.unwrap_or_default(),
                };
                Ok(listing.items(state))
            })
        };
        let page = if listing::is_long(&self.0.store.state(), kind) { self.0.one_listing(read).await? } else { read() };
        Ok(page?)
    }

    async fn with_statuses(&self, page: &Page) -> Vec<Object> {
        let state = self.0.store.state();
        // Each clone frees a key's Sessions again.
        let mut items: Vec<_> =
            page.rows.iter().map(|row| token_end::shown(&State::clone(&state), &row.read().object)).collect();

        let read = if page.meta.page == 0 { Read::FirstPage } else { Read::LaterPage };
        budgets::add_statuses(&self.0, &mut items, read).await;
        notify::add_statuses(&self.0, &mut items);
        items
    }

    async fn put<K>(&self, request: Request<K>, mode: Mode, actor: Actor) -> Result<Response<K>, Status>
    where
        K: Into<Object> + TryFrom<Object>,
    {
        let store = &self.0.store;
        let expected = if_match(request.metadata(), mode)?;
        let mut report = report(&self.0, &actor, request.metadata())?;
        let mut object: Object = request.into_inner().into();
        self.name_by_uid(&actor, &mut object, mode);
        let (now, linter) = (store.now().system_time(), self.0.hooks.linter.clone());
        // Compiling expressions takes its time; other calls go on meanwhile.
        let draft = spawn_blocking(move || Draft::new("", object, now).checked_by(linter.as_deref()))
            .await
            .map_err(|_| Status::unavailable("the check was interrupted"))?;
        let bytes = estimate::plan(store, actor.rights.as_deref(), [&draft], false);
        let _memory = Requester::of(actor.rights.as_deref()).reserve(bytes, "this change").await?;
        let done = store.change(&actor, |plan| {
            report.begin(plan);
            let id = plan.put(&draft, mode, expected.as_ref());
            match id {
                Some(id) => Ok(id),
                None => Err(plan.checked().err().unwrap_or_else(|| Rejection::new(Code::Unavailable, "try again"))),
            }
        });
        let done = done.await?;
        let object = done.object(&done.value).cloned();
        let metadata = metadata_of(done.proposal, report).await;
        let mut response = answer(object.ok_or_else(|| Status::unavailable("the resource was deleted meanwhile"))?)?;
        *response.metadata_mut() = metadata;
        Ok(response)
    }

    /// An update may name a resource by its uid alone.
    fn name_by_uid(&self, actor: &Actor, object: &mut Object, mode: Mode) {
        let nameless = mode == Mode::Update && object.metadata().is_some_and(|given| given.name.is_empty());
        if nameless
            && let Ok(stored) = actor.find(&self.0.store.state(), (Verb::Update, object.kind()), (object.uid(), ""), "")
        {
            stored.object.name().clone_into(&mut object.metadata_mut().name);
        }
    }

    async fn get(&self, actor: &Actor, kind: Kind, uid: &str, name: &str) -> Result<Object, Status> {
        let state = self.0.store.state();
        let stored = actor.find(&state, (Verb::Get, kind), (uid, name), "")?;
        if list::is_hidden(&stored.object) {
            return Err(Status::permission_denied("this resource is hidden"));
        }
        let mut object = token_end::shown(&state, &stored.object);
        budgets::add_statuses(&self.0, std::slice::from_mut(&mut object), Read::One).await;
        notify::add_statuses(&self.0, std::slice::from_mut(&mut object));
        Ok(object)
    }

    async fn delete(
        &self,
        kind: Kind,
        request: Request<DeleteOptions>,
        actor: Actor,
    ) -> Result<Response<OperationResult>, Status> {
        let expected = if_match(request.metadata(), Mode::Update)?;
        let mut report = report(&self.0, &actor, request.metadata())?;
        let options = request.into_inner();
        if matches!(kind, Kind::User | Kind::Service | Kind::Namespace) {
            // A grant that this node hasn't heard of must end too.
            self.0.store.catch_up().await?;
        }
        let done = self.0.store.change(&actor, |plan| {
            let stored = actor.find(plan.state(), (Verb::Delete, kind), (&options.uid, &options.name), "")?.clone();
            report.begin(plan);
            plan.delete(stored, "", expected.as_ref());
            Ok::<_, Rejection>(())
        });
        let proposal = done.await?.proposal;
        Ok(Response::from_parts(metadata_of(proposal, report).await, OperationResult {}, Extensions::new()))
    }
}

/// What the official messages have no place for.
async fn metadata_of(proposal: Proposal, report: Report) -> MetadataMap {
    let mut metadata = MetadataMap::new();
    let mut bytes = 0;
    for warning in proposal.warnings() {
        bytes += warning.len();
        let is_full = bytes > WARNING_BYTES_MAX;
        let text = if is_full { "more warnings are left out" } else { &warning };
        if let Ok(value) = text.replace(|sign| !matches!(sign, ' '..='~'), "?").parse() {
            metadata.append(status::WARNING, value);
        }
        if is_full {
            break;
        }
    }

    if let Some(access) = report.finish(proposal).await {
        report::add_to(&mut metadata, access);
    }
    metadata
}

/// What the metadata `if-match` (RFC 9110 §13.1.1, with a `resourceVersion` as the tag) asks for. The resource's own
/// `resourceVersion` is not looked at: clients send back what they read without meaning anything by it.
fn if_match(metadata: &MetadataMap, mode: Mode) -> Result<Option<Expected>, Rejection> {
    let mut values = metadata.get_all("if-match").iter();
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() {
        return Err(Rejection::at("if-match", "is given twice"));
    }
    let version = value.to_str().map(|text| text.trim().trim_matches('"')).unwrap_or_default();
    if mode == Mode::Create {
        return Err(Rejection::at("if-match", "goes with updates and deletions: what is created has no version yet"));
    }
    match version {
        "*" => Ok(None),
        version if Uuid::try_parse(version).is_ok() => Ok(Some(Expected::Version(version.to_owned()))),
        _ => Err(Rejection::at("if-match", "must be one resourceVersion, or `*`")),
    }
}

/// What the metadata `overlap` asks for: how long a replaced API key still works.
fn overlap(metadata: &MetadataMap) -> Result<Option<Duration>, Rejection> {
    let Some(value) = metadata.get("overlap") else { return Ok(None) };
    let overlap = value.to_str().ok().and_then(duration::parse);
    overlap.map(Some).ok_or_else(|| Rejection::at("overlap", "must be a duration, such as 90s, 24h or 7d"))
}

fn if_rotations(metadata: &MetadataMap) -> Result<Option<u32>, Rejection> {
    let Some(value) = metadata.get("if-rotations") else { return Ok(None) };
    let count = value.to_str().ok().and_then(|text| text.parse().ok());
    count.map(Some).ok_or_else(|| Rejection::at("if-rotations", "must be the Credential's `status.totalRotations`"))
}

fn answer<K: TryFrom<Object>>(object: Object) -> Result<Response<K>, Status> {
    K::try_from(object).map(Response::new).map_err(|_| Status::unavailable("the resource has another kind"))
}

/// `create_user` is the method `CreateUser`.
fn method(function: &str) -> String {
    let words = function.split('_');
    words
        .flat_map(|word| word.chars().enumerate().map(|(at, c)| if at == 0 { c.to_ascii_uppercase() } else { c }))
        .collect()
}

macro_rules! service {
    (
        create { $($create:ident: $created:ident,)* }
        update { $($update:ident: $updated:ident,)* }
        get { $($get:ident: $got:ident,)* }
        list { $($list:ident: $listed:ident($options:ident) -> $page:ident,)* }
        delete { $($delete:ident: $deleted:ident,)* }
    ) => {
        serve!(impl MainService for CoreApi {
            $(async fn $create(&self, request: Request<$created>) -> Result<Response<$created>, Status> {
                let actor = actor(&request, SERVICE, &method(stringify!($create)))?;
                self.put(request, Mode::Create, actor).await
            })*

            $(async fn $update(&self, request: Request<$updated>) -> Result<Response<$updated>, Status> {
                let actor = actor(&request, SERVICE, &method(stringify!($update)))?;
                self.put(request, Mode::Update, actor).await
            })*

            $(async fn $get(&self, request: Request<GetOptions>) -> Result<Response<$got>, Status> {
                let actor = actor(&request, SERVICE, "")?;
                let GetOptions { uid, name } = request.into_inner();
                answer(self.get(&actor, Kind::$got, &uid, &name).await?)
            })*

            $(async fn $list(&self, request: Request<$options>) -> Result<Response<$page>, Status> {
                let actor = actor(&request, SERVICE, "")?;
                let caller = actor.session_uid().unwrap_or_default().to_owned();
                let mut options = request.into_inner();
                let common = options.common.take().unwrap_or_default();
                // A digest, as it is kept and callers can write texts of any length into references.
                let asked = digest::digest(&digest::SHA256, &options.encode_to_vec());
                let query = Query { caller, kind: Kind::$listed, what: (stringify!($list), asked.as_ref().to_vec()) };
                let page = self.page(&actor, query, common, Box::new(options)).await?;
                let _memory = reserve_page(&actor, &page.rows).await?;
                let items = self.with_statuses(&page).await;
                Ok(Response::new($page {
                    api_version: octelium_api::API_VERSION.to_owned(),
                    kind: stringify!($page).to_owned(),
                    items: items.into_iter().filter_map(|object| $listed::try_from(object).ok()).collect(),
                    list_response_meta: Some(page.meta),
                }))
            })*

            $(async fn $delete(&self, request: Request<DeleteOptions>) -> Result<Response<OperationResult>, Status> {
                let actor = actor(&request, SERVICE, &method(stringify!($delete)))?;
                self.delete(Kind::$deleted, request, actor).await
            })*

            async fn get_cluster_config(
                &self,
                request: Request<GetClusterConfigRequest>,
            ) -> Result<Response<ClusterConfig>, Status> {
                let actor = actor(&request, SERVICE, "")?;
                answer(self.get(&actor, Kind::ClusterConfig, "", name::CLUSTER_CONFIG).await?)
            }

            async fn generate_credential_token(
                &self,
                request: Request<GenerateCredentialTokenRequest>,
            ) -> Result<Response<CredentialToken>, Status> {
                let actor = actor(&request, SERVICE, "GenerateCredentialToken")?;
                let options = generate::Options {
                    end_sessions: flag(request.metadata(), "end-sessions")?,
                    overlap: overlap(request.metadata())?,
                    if_rotations: if_rotations(request.metadata())?,
                };
                let reference = request.into_inner().credential_ref.unwrap_or_default();
                Ok(Response::new(generate::credential_token(&self.0, &reference, options, &actor).await?))
            }
        });
    };
}

service! {
    create {
        create_namespace: Namespace,
        create_service: Service,
        create_user: User,
        create_group: Group,
        create_budget: Budget,
        create_notifier: Notifier,
        create_policy: Policy,
        create_credential: Credential,
        create_secret: Secret,
        create_config: Config,
        create_identity_provider: IdentityProvider,
    }
    update {
        update_namespace: Namespace,
        update_service: Service,
        update_user: User,
        update_group: Group,
        update_budget: Budget,
        update_notifier: Notifier,
        update_policy: Policy,
        update_credential: Credential,
        update_secret: Secret,
        update_session: Session,
        update_config: Config,
        update_identity_provider: IdentityProvider,
        update_device: Device,
        update_authenticator: Authenticator,
        update_cluster_config: ClusterConfig,
    }
    get {
        get_namespace: Namespace,
        get_service: Service,
        get_user: User,
        get_group: Group,
        get_budget: Budget,
        get_notifier: Notifier,
        get_policy: Policy,
        get_credential: Credential,
        get_secret: Secret,
        get_session: Session,
        get_config: Config,
        get_identity_provider: IdentityProvider,
        get_device: Device,
        get_authenticator: Authenticator,
        get_region: Region,
        get_gateway: Gateway,
    }
    list {
        list_namespace: Namespace(ListNamespaceOptions) -> NamespaceList,
        list_service: Service(ListServiceOptions) -> ServiceList,
        list_user: User(ListUserOptions) -> UserList,
        list_group: Group(ListGroupOptions) -> GroupList,
        list_budget: Budget(ListBudgetOptions) -> BudgetList,
        list_notifier: Notifier(ListNotifierOptions) -> NotifierList,
        list_policy: Policy(ListPolicyOptions) -> PolicyList,
        list_credential: Credential(ListCredentialOptions) -> CredentialList,
        list_secret: Secret(ListSecretOptions) -> SecretList,
        list_session: Session(ListSessionOptions) -> SessionList,
        list_config: Config(ListConfigOptions) -> ConfigList,
        list_identity_provider: IdentityProvider(ListIdentityProviderOptions) -> IdentityProviderList,
        list_device: Device(ListDeviceOptions) -> DeviceList,
        list_authenticator: Authenticator(ListAuthenticatorOptions) -> AuthenticatorList,
        list_region: Region(ListRegionOptions) -> RegionList,
        list_gateway: Gateway(ListGatewayOptions) -> GatewayList,
    }
    delete {
        delete_namespace: Namespace,
        delete_service: Service,
        delete_user: User,
        delete_group: Group,
        delete_budget: Budget,
        delete_notifier: Notifier,
        delete_policy: Policy,
        delete_credential: Credential,
        delete_secret: Secret,
        delete_session: Session,
        delete_config: Config,
        delete_identity_provider: IdentityProvider,
        delete_device: Device,
        delete_authenticator: Authenticator,
    }
}
