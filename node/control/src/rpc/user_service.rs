//! What a logged-in User may ask about itself: `octelium.api.main.user.v1.MainService`.

use std::{collections::HashSet, sync::Arc};

use octelium_actors::{login::edition, router::Routes};
use octelium_api::{
    Kind, Object, compose,
    core::service::spec::Mode,
    level::Level,
    long_form,
    meta::{GetOptions, Metadata, ObjectReference},
    name,
    user::{
        Approval, ApprovalList, ConnectRequest, ConnectResponse, DecideApprovalRequest, DisconnectRequest,
        DisconnectResponse, GetApprovalRequest, GetStatusRequest, GetStatusResponse, KeyAccess, ListApprovalRequest,
        ListNamespaceOptions, ListServiceOptions, Namespace, NamespaceList, Service, ServiceList,
        SetServiceConfigsRequest, SetServiceConfigsResponse, decide_approval_request, get_status_response as of_status,
        main_service_server::MainService, namespace, service, set_service_configs_response,
    },
};
use octelium_consensus::Stored;
use prost::Message;
use prost_types::Timestamp;
use tonic::{Code, Request, Response, Status, Streaming, codegen::BoxStream};
use uuid::Uuid;

use crate::{
    Caller, Inner,
    change::rejection::Rejection,
    identity::{
        approvals::Decision,
        caller_view::{CallerView, route},
        connect,
        login::Logins,
    },
    resources::{listing, paging::Query},
    rpc::serve::serve,
};

const API_VERSION: &str = "user/v1";

/// Serves `octelium.api.main.user.v1.MainService`.
pub struct UserApi(pub Arc<Inner>);

impl UserApi {
    fn view<T>(&self, request: &Request<T>) -> Result<CallerView, Status> {
        let unauthenticated = || Status::unauthenticated("log in first");
        let caller = request.extensions().get::<Caller>().ok_or_else(unauthenticated)?;
        let uid = Uuid::try_parse(&caller.session_uid).map_err(|_| unauthenticated())?.as_u128();
        let session = self.0.store.views.sessions.get(uid).ok_or_else(unauthenticated)?;
        Ok(CallerView::of(&self.0, session))
    }
}

/// The calling Session's uid.
fn caller<T>(request: &Request<T>) -> String {
    request.extensions().get::<Caller>().map(|caller| caller.session_uid.clone()).unwrap_or_default()
}

/// What callers see of metadata.
fn metadata(object: &Object) -> Metadata {
    let all = object.metadata().cloned().unwrap_or_default();
    Metadata {
        uid: all.uid,
        name: all.name,
        display_name: all.display_name,
        description: all.description,
        labels: all.labels,
        tags: all.tags,
        annotations: all.annotations,
        pic_url: all.pic_url,
        created_at: all.created_at,
        updated_at: all.updated_at,
        resource_version: all.resource_version,
        ..Metadata::default()
    }
}

fn credential_of(session: &Stored) -> Option<ObjectReference> {
    let Object::Session(session) = &session.object else { return None };
    let by = session.status.as_ref()?.credential_ref.as_ref()?;
    Some(ObjectReference { uid: by.uid.clone(), name: by.name.clone(), ..ObjectReference::default() })
}

fn key_of(view: &CallerView) -> Option<KeyAccess> {
    let reference = view.session.status()?.credential_ref.as_ref()?;
    let Object::Credential(key) = &view.state.get(Kind::Credential, &reference.uid)?.object else { return None };
    Some(KeyAccess {
        may_administer: view.session.principal.has_roles(),
        grants: view.session.credential.grants.to_vec(),
        ..compose::key::access(key, edition(&view.state))?
    })
}

fn mode_of(stored: &Stored) -> service::spec::Type {
    let mode = match &stored.object {
        Object::Service(service) => service.spec.as_ref().map_or(Mode::Unset, long_form::mode),
        _ => Mode::Unset,
    };
    service::spec::Type::from_str_name(mode.as_str_name()).unwrap_or_default()
}

fn service(stored: &Stored, routes: &Routes) -> Service {
    let (spec, status) = match &stored.object {
        Object::Service(service) => (service.spec.clone().unwrap_or_default(), service.status.clone()),
        _ => Default::default(),
    };
    let status = status.unwrap_or_default();
    let address = route(routes, stored.object.name()).and_then(|route| routes.directory().address(route));
    Service {
        api_version: API_VERSION.to_owned(),
        kind: "Service".to_owned(),
        metadata: Some(metadata(&stored.object)),
        spec: Some(service::Spec {
            port: status.port,
            r#type: mode_of(stored).into(),
            is_tls: spec.is_tls,
            is_public: long_form::is_public(&spec),
        }),
        status: Some(service::Status {
            namespace: status.namespace_ref.map(|namespace| namespace.name).unwrap_or_default(),
            addresses: address.iter().map(ToString::to_string).collect(),
            primary_hostname: status.primary_hostname,
            egress: spec.egress,
        }),
    }
}

serve!(impl MainService for UserApi {
    async fn get_status(&self, request: Request<GetStatusRequest>) -> Result<Response<GetStatusResponse>, Status> {
        let view = self.view(&request)?;
        let (user, session) = (view.session.user.user.stored(), view.session.session.stored());
        let Object::User(of_user) = &user.object else { return Err(Status::unauthenticated("log in first")) };
        let spec = of_user.spec.clone().unwrap_or_default();
        let cluster = view.state.by_name(Kind::ClusterConfig, name::CLUSTER_CONFIG);
        let ends = view.session.credential.expires_unix;
        Ok(Response::new(GetStatusResponse {
            domain: self.0.store.domain.to_string(),
            cluster: Some(of_status::Cluster {
                metadata: cluster.map(|cluster| metadata(&cluster.object)),
                edition: edition(&view.state).number(),
                // Clients then write the forms of 0.5.0, which a cluster of a later release doesn't need.
                has_way_back: view.state.way_back_ended_by(Level::SCOPES).is_some(),
                usable_level: self.0.store.replica.usable_level().0,
            }),
            user: Some(of_status::User {
                metadata: Some(metadata(&user.object)),
                spec: Some(of_status::user::Spec { email: spec.email, r#type: spec.r#type }),
                status: Some(of_status::user::Status {}),
            }),
            session: Some(of_status::Session {
                metadata: Some(metadata(&session.object)),
                spec: Some(of_status::session::Spec {}),
                status: Some(of_status::session::Status {
                    r#type: view.session.kind.into(),
                    is_connected: view.session.connection.is_some(),
                    credential_ref: ends.and_then(|_| credential_of(session)),
                    credential_expires_at: ends.map(|seconds| Timestamp { seconds, nanos: 0 }),
                    key: key_of(&view),
                }),
            }),
        }))
    }

    async fn list_service(&self, request: Request<ListServiceOptions>) -> Result<Response<ServiceList>, Status> {
        let view = self.view(&request)?;
        let caller = caller(&request);
        let mut options = request.into_inner();
        let wanted = options.r#type();
        if !options.namespace.is_empty() && !name::is_plain(&options.namespace) {
            return Err(Rejection::at("namespace", "isn't the name of a Namespace").into());
        }
        let common = options.common.take().unwrap_or_default();
        let query = Query { caller, kind: Kind::Service, what: ("user/list_service", options.encode_to_vec()) };
        let pages = self.0.pages.clone();
        let list = self.0.one_listing(move || {
            let (newest, routes) = (view.state.clone(), view.routes.clone());
            let page = pages.read(query, common, &newest, Kind::ALL, |state| {
                let view = CallerView { state: state.clone(), ..view };
                let mut shown = view.services().filter(|stored| {
                    let (_, namespace) = name::split_service(stored.object.name());
                    (options.namespace.is_empty() || namespace == options.namespace)
                        && (wanted == service::spec::Type::Unset || mode_of(stored) == wanted)
                });
                Ok(listing::of(state, &mut shown, common.order_by.unwrap_or_default()))
            })?;
            Ok::<_, Rejection>(ServiceList {
                api_version: API_VERSION.to_owned(),
                kind: "ServiceList".to_owned(),
                items: page.rows.iter().map(|row| service(&row.read(), &routes)).collect(),
                list_response_meta: Some(page.meta),
            })
        });
        Ok(Response::new(list.await??))
    }

    async fn get_service(&self, request: Request<GetOptions>) -> Result<Response<Service>, Status> {
        let view = self.view(&request)?;
        let GetOptions { uid, name } = request.into_inner();
        Ok(Response::new(service(view.find(&uid, &name)?, &view.routes)))
    }

    async fn list_namespace(&self, request: Request<ListNamespaceOptions>) -> Result<Response<NamespaceList>, Status> {
        let view = self.view(&request)?;
        let caller = caller(&request);
        let common = request.into_inner().common.unwrap_or_default();
        let query = Query { caller, kind: Kind::Namespace, what: ("user/list_namespace", Vec::new()) };
        let pages = self.0.pages.clone();
        let list = self.0.one_listing(move || {
            let newest = view.state.clone();
            pages.read(query, common, &newest, Kind::ALL, |state| {
                let view = CallerView { state: state.clone(), ..view };
                let used: HashSet<_> =
                    view.services().map(|stored| name::split_service(stored.object.name()).1).collect();
                let mut shown = state.list(Kind::Namespace).filter(|stored| used.contains(stored.object.name()));
                Ok(listing::of(state, &mut shown, common.order_by.unwrap_or_default()))
            })
        });
        let page = list.await??;
        let items = page.rows.iter().map(|row| row.read()).map(|stored| Namespace {
            api_version: API_VERSION.to_owned(),
            kind: "Namespace".to_owned(),
            metadata: Some(metadata(&stored.object)),
            spec: Some(namespace::Spec {}),
            status: Some(namespace::Status {}),
        });
        Ok(Response::new(NamespaceList {
            api_version: API_VERSION.to_owned(),
            kind: "NamespaceList".to_owned(),
            items: items.collect(),
            list_response_meta: Some(page.meta),
        }))
    }

    async fn list_approval(&self, request: Request<ListApprovalRequest>) -> Result<Response<ApprovalList>, Status> {
        let session = self.view(&request)?.session;
        Ok(Response::new(Logins(self.0.clone()).approvals(&session, request.get_ref().all).await?))
    }

    async fn get_approval(&self, request: Request<GetApprovalRequest>) -> Result<Response<Approval>, Status> {
        let session = self.view(&request)?.session;
        Ok(Response::new(Logins(self.0.clone()).review(&session, &request.get_ref().id).await?.approval))
    }

    async fn decide_approval(&self, request: Request<DecideApprovalRequest>) -> Result<Response<Approval>, Status> {
        use decide_approval_request::Decision as Asked;
        let (session, request) = (self.view(&request)?.session, request.into_inner());
        let decision = match request.decision() {
            Asked::Approve if request.reason.is_empty() => Decision::Approve(None),
            Asked::Approve => return Err(Rejection::at("reason", "goes only with REJECT").into()),
            Asked::Reject => Decision::Reject(&request.reason),
            Asked::Unset => return Err(Rejection::at("decision", "must be APPROVE or REJECT").into()),
        };
        Ok(Response::new(Logins(self.0.clone()).decide(&session, &request.id, decision).await?))
    }

    async fn connect(
        &self,
        request: Request<Streaming<ConnectRequest>>,
    ) -> Result<Response<BoxStream<ConnectResponse>>, Status> {
        let session = self.view(&request)?.session;
        Ok(Response::new(Box::pin(Box::pin(connect::open(&self.0, &session, request)).await?)))
    }

    async fn disconnect(&self, request: Request<DisconnectRequest>) -> Result<Response<DisconnectResponse>, Status> {
        connect::disconnect(&self.0, &self.view(&request)?.session).await?;
        Ok(Response::new(DisconnectResponse {}))
    }

    async fn set_service_configs(
        &self,
        request: Request<SetServiceConfigsRequest>,
    ) -> Result<Response<SetServiceConfigsResponse>, Status> {
        let view = self.view(&request)?;
        if view.session.connection.is_none() {
            return Err(Rejection::new(Code::InvalidArgument, "the Session isn't connected").into());
        }
        let stored = view.find("", &request.into_inner().name)?;
        Ok(Response::new(SetServiceConfigsResponse {
            // Only modes that aren't served have any.
            configs: Vec::new(),
            host: name::hosts(stored.object.name(), &view.routes.domain).private_fqdn,
            port: route(&view.routes, stored.object.name()).map_or(0, |route| route.port.into()),
            l3_mode: set_service_configs_response::L3Mode::V4.into(),
        }))
    }
});
