//! What the official API has no call for: `octelium.control.v1.ControlService`.

use std::{sync::Arc, time::Duration};

use octelium_api::control::{
    self as api, ApplyRequest, ApplyResponse, BackupPart, CreateBackupRequest, GetCacheStatsRequest,
    GetCacheStatsResponse, GetClusterRequest, ListRateLimitsRequest, ListRateLimitsResponse, PurgeCacheRequest,
    PurgeCacheResponse, RemoveNodeRequest, RemoveNodeResponse, ResetRateLimitsRequest, ResetRateLimitsResponse,
    RestoreBackupRequest, RestoreBackupResponse, SetLockRequest, SetLockResponse, SetNodeDrainedRequest,
    SetNodeDrainedResponse, WaitForChangeRequest, WaitForChangeResponse, WaitForIndexRequest, WaitForIndexResponse,
    control_service_server::ControlService,
};
use octelium_api::team::Role;
use octelium_consensus::spawn::spawn_blocking;
use tokio::{runtime::Handle, sync::mpsc};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};
use tonic::{Code, Request, Response, Status, Streaming, codegen::BoxStream};
use zeroize::Zeroizing;

use crate::{
    Inner,
    change::{own_views::OwnView, plan::Actor, rejection::Rejection},
    cluster::{backup, diagnosis, key_rotation, nodes},
    explain::{
        impact, permissions, policy_test, review, tools,
        why::{self, Rights},
    },
    identity::{
        auth::import,
        login::{CallingToken, Logins},
        members, offboarding, tasks, user_tokens,
    },
    probes,
    reports::{
        access_log, balances, batches, cache, content, erasure, models, offered_models, prices, rate_limits, scope,
        traffic, usage,
    },
    resources::{apply, certificates, history, lock, price_table, user_names, wait},
    rpc::{
        call::{actor, report},
        serve::serve,
    },
};

const SERVICE: &str = "octelium.control.v1.ControlService";

/// A backup is given up if its caller takes no part of it for this long.
const PART_WITHIN: Duration = Duration::from_secs(60);
/// A worker sends a backup between its requests, which would wait behind a burst of large parts.
const PART_BYTES: usize = 64 << 10;
const PART_PAUSE: Duration = Duration::from_millis(1);

/// Serves `octelium.control.v1.ControlService`.
pub struct ControlApi(pub Arc<Inner>);

impl ControlApi {
    /// Replaces an address that follows `prefix` with the name of its User.
    fn name_user(&self, actor: &Actor, field: &mut String, prefix: &str, path: &str) -> Result<(), Rejection> {
        if let Some(given) = field.strip_prefix(prefix) {
            *field = [prefix, &actor.rights().user_name(&self.0.store.state(), given, path)?].concat();
        }
        Ok(())
    }

    /// An address without the prefix may be an end user's.
    fn name_counted_user(&self, actor: &Actor, selector: Option<&mut api::RateLimitSelector>) -> Result<(), Rejection> {
        selector.map_or(Ok(()), |selector| self.name_user(actor, &mut selector.key, "user:", "selector.key"))
    }
}

serve!(impl ControlService for ControlApi {
    async fn apply(&self, request: Request<ApplyRequest>) -> Result<Response<ApplyResponse>, Status> {
        let actor = actor(&request, SERVICE, "Apply")?;
        let report = report(&self.0, &actor, request.metadata())?;
        apply::apply(&self.0, &actor, request.into_inner(), report).await.map(Response::new)
    }

    async fn test_policies(
        &self,
        request: Request<api::TestPoliciesRequest>,
    ) -> Result<Response<api::TestPoliciesResponse>, Status> {
        let actor = actor(&request, SERVICE, "TestPolicies")?;
        let rights = Rights::of(&actor);
        Ok(Response::new(policy_test::test(&self.0, actor, rights, request.into_inner()).await?))
    }

    async fn replay_access_log(
        &self,
        request: Request<api::ReplayAccessLogRequest>,
    ) -> Result<Response<api::ReplayAccessLogResponse>, Status> {
        let actor = actor(&request, SERVICE, "ReplayAccessLog")?;
        let (rights, scope) = (Rights::of(&actor), scope::of(&actor, Role::Owner));
        Ok(Response::new(impact::replay(&self.0, actor, rights, scope, request.into_inner()).await?))
    }

    async fn list_access(
        &self,
        request: Request<api::ListAccessRequest>,
    ) -> Result<Response<api::ListAccessResponse>, Status> {
        let actor = actor(&request, SERVICE, "ListAccess")?;
        Ok(Response::new(review::list(&self.0, &actor, request.into_inner()).await?))
    }

    async fn compare_access(
        &self,
        request: Request<api::CompareAccessRequest>,
    ) -> Result<Response<api::CompareAccessResponse>, Status> {
        let actor = actor(&request, SERVICE, "CompareAccess")?;
        Ok(Response::new(review::compare::compare(&self.0, actor, request.into_inner()).await?))
    }

    async fn wait_for_index(
        &self,
        request: Request<WaitForIndexRequest>,
    ) -> Result<Response<WaitForIndexResponse>, Status> {
        actor(&request, SERVICE, "WaitForIndex")?;
        Ok(Response::new(wait::for_index(&self.0, request.get_ref()).await))
    }

    async fn wait_for_change(
        &self,
        request: Request<WaitForChangeRequest>,
    ) -> Result<Response<WaitForChangeResponse>, Status> {
        actor(&request, SERVICE, "WaitForChange")?;
        Ok(Response::new(wait::for_change(&self.0, request.get_ref()).await?))
    }

    async fn create_task(
        &self,
        request: Request<api::CreateTaskRequest>,
    ) -> Result<Response<api::CreateTaskResponse>, Status> {
        let token = request.extensions().get::<CallingToken>().copied();
        let tasks::Started { entry, task, access_token } = tasks::create(&self.0, token, request.get_ref()).await?;
        let endpoints = tasks::endpoints(&self.0, entry.clone(), request.get_ref().lists_all_endpoints).await?;
        let mut response = Response::new(api::CreateTaskResponse { task: Some(task), access_token, endpoints });
        response.extensions_mut().insert(access_log::StartedTask(entry));
        Ok(response)
    }

    async fn list_tasks(&self, request: Request<api::ListTasksRequest>) -> Result<Response<api::ListTasksResponse>, Status> {
        let actor = actor(&request, SERVICE, "ListTasks")?;
        if request.get_ref().ended {
            return Ok(Response::new(crate::explain::tasks::ended(&self.0, &actor, request.into_inner()).await?));
        }
        Ok(Response::new(tasks::list(&self.0, &actor, request.get_ref().all).await?))
    }

    async fn get_task(&self, request: Request<api::GetTaskRequest>) -> Result<Response<api::TaskReport>, Status> {
        let actor = actor(&request, SERVICE, "GetTask")?;
        Ok(Response::new(crate::explain::tasks::get(&self.0, &actor, request.into_inner()).await?))
    }

    async fn end_task(&self, request: Request<api::EndTaskRequest>) -> Result<Response<api::Task>, Status> {
        let seeker = tasks::Seeker::of(&self.0, &actor(&request, SERVICE, "EndTask")?)?;
        Ok(Response::new(tasks::end(&self.0, &seeker, &request.get_ref().task).await?))
    }

    async fn set_lock(&self, request: Request<SetLockRequest>) -> Result<Response<SetLockResponse>, Status> {
        let actor = actor(&request, SERVICE, "SetLock")?;
        Ok(Response::new(lock::set(&self.0, &actor, request.get_ref()).await?))
    }

    async fn list_team_members(
        &self,
        request: Request<api::ListTeamMembersRequest>,
    ) -> Result<Response<api::ListTeamMembersResponse>, Status> {
        let actor = actor(&request, SERVICE, "ListTeamMembers")?;
        Ok(Response::new(members::list(&self.0, &actor, request.into_inner()).await?))
    }

    async fn change_team_members(
        &self,
        request: Request<api::ChangeTeamMembersRequest>,
    ) -> Result<Response<api::ChangeTeamMembersResponse>, Status> {
        let actor = actor(&request, SERVICE, "ChangeTeamMembers")?;
        Ok(Response::new(members::change::change(&self.0, &actor, request.into_inner()).await?))
    }

    async fn list_own_teams(
        &self,
        request: Request<api::ListOwnTeamsRequest>,
    ) -> Result<Response<api::ListOwnTeamsResponse>, Status> {
        let person = actor(&request, SERVICE, "ListOwnTeams")?.rights().require_person()?;
        self.0.store.catch_up().await?;
        Ok(Response::new(Logins(self.0.clone()).own_teams(&person)?))
    }

    async fn join_team(
        &self,
        request: Request<api::JoinTeamRequest>,
    ) -> Result<Response<api::JoinTeamResponse>, Status> {
        let person = actor(&request, SERVICE, "JoinTeam")?.rights().require_person()?;
        Logins(self.0.clone()).join_team(&person, &request.get_ref().team).await?;
        Ok(Response::new(api::JoinTeamResponse {}))
    }

    async fn leave_team(
        &self,
        request: Request<api::LeaveTeamRequest>,
    ) -> Result<Response<api::LeaveTeamResponse>, Status> {
        let person = actor(&request, SERVICE, "LeaveTeam")?.rights().require_person()?;
        let message = Logins(self.0.clone()).leave_team(&person, &request.get_ref().team).await?;
        Ok(Response::new(api::LeaveTeamResponse { message }))
    }

    async fn get_offboarding(
        &self,
        request: Request<api::GetOffboardingRequest>,
    ) -> Result<Response<api::Offboarding>, Status> {
        let actor = actor(&request, SERVICE, "GetOffboarding")?;
        Ok(Response::new(offboarding::get(&self.0, &actor, request.into_inner().user).await?))
    }

    async fn get_console_link(
        &self,
        request: Request<api::GetConsoleLinkRequest>,
    ) -> Result<Response<api::ConsoleLink>, Status> {
        actor(&request, SERVICE, "GetConsoleLink")?;
        Ok(Response::new(Logins(self.0.clone()).get_console_link(request.extensions().get()).await?))
    }

    async fn list_permissions(
        &self,
        request: Request<api::ListPermissionsRequest>,
    ) -> Result<Response<api::ListPermissionsResponse>, Status> {
        let actor = actor(&request, SERVICE, "ListPermissions")?;
        Ok(Response::new(permissions::list(&self.0, &actor, request.get_ref()).await?))
    }

    async fn list_revisions(
        &self,
        request: Request<api::ListRevisionsRequest>,
    ) -> Result<Response<api::ListRevisionsResponse>, Status> {
        let actor = actor(&request, SERVICE, "ListRevisions")?;
        Ok(Response::new(history::list(&self.0, &actor, request.into_inner()).await?))
    }

    async fn get_revision(&self, request: Request<api::GetRevisionRequest>) -> Result<Response<api::Revision>, Status> {
        let actor = actor(&request, SERVICE, "GetRevision")?;
        Ok(Response::new(history::get(&self.0, &actor, request.into_inner().id).await?))
    }

    async fn rollback(
        &self,
        request: Request<api::RollbackRequest>,
    ) -> Result<Response<api::RollbackResponse>, Status> {
        let actor = actor(&request, SERVICE, "Rollback")?;
        let report = report(&self.0, &actor, request.metadata())?;
        Ok(Response::new(Box::pin(history::rollback(&self.0, &actor, request.into_inner(), report)).await?))
    }

    async fn check_identity_provider(
        &self,
        request: Request<api::CheckIdentityProviderRequest>,
    ) -> Result<Response<api::CheckIdentityProviderResponse>, Status> {
        actor(&request, SERVICE, "CheckIdentityProvider")?;
        Ok(Response::new(Logins(self.0.clone()).check(request.get_ref()).await?))
    }

    async fn unlink_user(
        &self,
        request: Request<api::UnlinkUserRequest>,
    ) -> Result<Response<api::UnlinkUserResponse>, Status> {
        let mut request = request;
        let actor = actor(&request, SERVICE, "UnlinkUser")?;
        self.name_user(&actor, &mut request.get_mut().user, "", "user")?;
        Logins(self.0.clone()).unlink(&actor, request.get_ref()).await?;
        Ok(Response::new(api::UnlinkUserResponse {}))
    }

    async fn list_connections(
        &self,
        request: Request<api::ListConnectionsRequest>,
    ) -> Result<Response<api::ListConnectionsResponse>, Status> {
        let mut request = request;
        let actor = actor(&request, SERVICE, "ListConnections")?;
        self.name_user(&actor, &mut request.get_mut().user, "", "user")?;
        let _turn = self.0.listings.acquire().await.map_err(|_| Status::unavailable("the node stops"))?;
        Ok(Response::new(user_tokens::list(&self.0, request.into_inner()).await?))
    }

    async fn delete_connections(
        &self,
        request: Request<api::DeleteConnectionsRequest>,
    ) -> Result<Response<api::DeleteConnectionsResponse>, Status> {
        let mut request = request;
        let actor = actor(&request, SERVICE, "DeleteConnections")?;
        self.name_user(&actor, &mut request.get_mut().user, "", "user")?;
        Ok(Response::new(user_tokens::delete(&self.0, &actor, request.get_ref()).await?))
    }

    async fn get_cluster(&self, request: Request<GetClusterRequest>) -> Result<Response<api::Cluster>, Status> {
        actor(&request, SERVICE, "GetCluster")?;
        let (mut cluster, without_key, capacity) =
            tokio::join!(nodes::self_check::cluster_once_checked(&self.0), probes::nodes_without_key(&self.0), crate::events::capacity::of_cluster(&self.0));
        cluster.capacity = capacity;
        for node in &mut cluster.nodes {
            node.is_key_unavailable = without_key.contains(&node.id);
        }
        Ok(Response::new(cluster))
    }

    async fn finish_upgrade(
        &self,
        request: Request<api::FinishUpgradeRequest>,
    ) -> Result<Response<api::FinishUpgradeResponse>, Status> {
        crate::change::upgrade::finish(&self.0.store, &actor(&request, SERVICE, "FinishUpgrade")?).await?;
        Ok(Response::new(api::FinishUpgradeResponse {}))
    }

    async fn set_node_drained(
        &self,
        request: Request<SetNodeDrainedRequest>,
    ) -> Result<Response<SetNodeDrainedResponse>, Status> {
        let actor = actor(&request, SERVICE, "SetNodeDrained")?;
        let request = request.get_ref();
        nodes::set_drained(&self.0, &actor, &request.id, request.is_drained).await?;
        Ok(Response::new(SetNodeDrainedResponse {}))
    }

    async fn remove_node(&self, request: Request<RemoveNodeRequest>) -> Result<Response<RemoveNodeResponse>, Status> {
        let actor = actor(&request, SERVICE, "RemoveNode")?;
        nodes::remove(&self.0, &actor, &request.get_ref().id, request.get_ref().force).await?;
        Ok(Response::new(RemoveNodeResponse {}))
    }

    async fn prepare_rotation(
        &self,
        request: Request<api::PrepareRotationRequest>,
    ) -> Result<Response<api::PreparedRotation>, Status> {
        actor(&request, SERVICE, "PrepareRotation")?;
        Ok(Response::new(key_rotation::prepare(&self.0, request.get_ref()).await?))
    }

    async fn start_rotation(
        &self,
        request: Request<api::StartRotationRequest>,
    ) -> Result<Response<api::Rotation>, Status> {
        let actor = actor(&request, SERVICE, "StartRotation")?;
        Ok(Response::new(key_rotation::start(&self.0, &actor, &request.get_ref().id).await?))
    }

    async fn get_rotation(&self, request: Request<api::GetRotationRequest>) -> Result<Response<api::Rotation>, Status> {
        actor(&request, SERVICE, "GetRotation")?;
        Ok(Response::new(key_rotation::get(&self.0).await))
    }

    async fn list_rate_limits(
        &self,
        request: Request<ListRateLimitsRequest>,
    ) -> Result<Response<ListRateLimitsResponse>, Status> {
        let mut request = request;
        let actor = actor(&request, SERVICE, "ListRateLimits")?;
        self.name_counted_user(&actor, request.get_mut().selector.as_mut())?;
        self.name_user(&actor, &mut request.get_mut().applies_to, "user/", "appliesTo")?;
        let scope = scope::of(&actor, Role::Viewer);
        // It goes through all counters, and asks the other nodes what they count.
        let _turn = self.0.listings.acquire().await.map_err(|_| Status::unavailable("the node stops"))?;
        Ok(Response::new(rate_limits::list(&self.0, &scope, request.get_ref()).await?))
    }

    async fn list_batches(
        &self,
        request: Request<api::ListBatchesRequest>,
    ) -> Result<Response<api::ListBatchesResponse>, Status> {
        let mut request = request;
        let actor = actor(&request, SERVICE, "ListBatches")?;
        let user = user_names::resolve(&self.0, &actor, &request.get_ref().user, "user").await?;
        request.get_mut().user.clone_from(&user);
        let scope = scope::of(&actor, Role::Viewer);
        let found = batches::list(&self.0, &scope, request.get_ref()).await?;
        if found.total == 0 {
            user_names::require_known(&self.0, &actor, &user, "user")?;
        }
        Ok(Response::new(found))
    }

    async fn release_batch(
        &self,
        request: Request<api::ReleaseBatchRequest>,
    ) -> Result<Response<api::ReleaseBatchResponse>, Status> {
        let actor = actor(&request, SERVICE, "ReleaseBatch")?;
        Ok(Response::new(batches::release(&self.0, &actor, request.get_ref()).await?))
    }

    async fn clear_marks(
        &self,
        request: Request<api::ClearMarksRequest>,
    ) -> Result<Response<api::ClearMarksResponse>, Status> {
        let actor = actor(&request, SERVICE, "ClearMarks")?;
        let marks = crate::identity::marks::clear(&self.0, &actor, request.get_ref()).await?;
        Ok(Response::new(api::ClearMarksResponse { marks }))
    }

    async fn release_rate_limits(
        &self,
        request: Request<api::ReleaseRateLimitsRequest>,
    ) -> Result<Response<api::ReleaseRateLimitsResponse>, Status> {
        let mut request = request;
        let actor = actor(&request, SERVICE, "ReleaseRateLimits")?;
        self.name_counted_user(&actor, request.get_mut().selector.as_mut())?;
        Ok(Response::new(rate_limits::release(&self.0, &actor, request.get_ref()).await?))
    }

    async fn reset_rate_limits(
        &self,
        request: Request<ResetRateLimitsRequest>,
    ) -> Result<Response<ResetRateLimitsResponse>, Status> {
        let mut request = request;
        let actor = actor(&request, SERVICE, "ResetRateLimits")?;
        self.name_counted_user(&actor, request.get_mut().selector.as_mut())?;
        Ok(Response::new(rate_limits::reset(&self.0, &actor, request.get_ref()).await?))
    }

    async fn list_balances(
        &self,
        request: Request<api::ListBalancesRequest>,
    ) -> Result<Response<api::ListBalancesResponse>, Status> {
        let rights = actor(&request, SERVICE, "ListBalances")?.rights();
        let own = rights.require_own()?;
        if request.get_ref().with_services {
            rights.require_person()?;
        }
        Ok(Response::new(balances::list(&self.0, own, request.into_inner()).await?))
    }

    async fn list_offered_models(
        &self,
        request: Request<api::ListOfferedModelsRequest>,
    ) -> Result<Response<api::ListOfferedModelsResponse>, Status> {
        let rights = actor(&request, SERVICE, "ListOfferedModels")?.rights();
        rights.require_own()?;
        let logins = Logins(self.0.clone());
        let routes = logins.services_of_models(&rights.require_person()?, &request.get_ref().service).await?;
        Ok(Response::new(offered_models::list(&self.0, routes, request.extensions().get()).await?))
    }

    async fn list_prices(
        &self,
        request: Request<api::ListPricesRequest>,
    ) -> Result<Response<api::ListPricesResponse>, Status> {
        let scope = scope::of(&actor(&request, SERVICE, "ListPrices")?, Role::Viewer);
        let _turn = self.0.listings.acquire().await.map_err(|_| Status::unavailable("the node stops"))?;
        let inner = self.0.clone();
        let listing = spawn_blocking(move || prices::list(&inner, &scope, request.get_ref()));
        Ok(Response::new(listing.await.map_err(|_| Status::unavailable("the node stops"))??))
    }

    async fn import_keys(
        &self,
        request: Request<api::ImportKeysRequest>,
    ) -> Result<Response<api::ImportKeysResponse>, Status> {
        let actor = actor(&request, SERVICE, "ImportKeys")?;
        Ok(Response::new(import::keys(&self.0, &actor, request.into_inner()).await?))
    }

    async fn create_personal_key(
        &self,
        request: Request<api::CreatePersonalKeyRequest>,
    ) -> Result<Response<api::CreatePersonalKeyResponse>, Status> {
        let actor = actor(&request, SERVICE, "CreatePersonalKey")?;
        Logins(self.0.clone()).create_personal_key(&actor, request.get_ref()).await.map(Response::new)
    }

    async fn list_own_keys(
        &self,
        request: Request<api::ListOwnKeysRequest>,
    ) -> Result<Response<api::ListOwnKeysResponse>, Status> {
        let actor = actor(&request, SERVICE, "ListOwnKeys")?;
        Logins(self.0.clone()).list_own_keys(&actor).await.map(Response::new)
    }

    async fn get_own_key(
        &self,
        request: Request<api::GetOwnKeyRequest>,
    ) -> Result<Response<api::OwnKey>, Status> {
        let actor = actor(&request, SERVICE, "GetOwnKey")?;
        Logins(self.0.clone()).get_own_key(&actor, &request.get_ref().name).await.map(Response::new)
    }

    async fn revoke_own_key(
        &self,
        request: Request<api::RevokeOwnKeyRequest>,
    ) -> Result<Response<api::RevokeOwnKeyResponse>, Status> {
        let actor = actor(&request, SERVICE, "RevokeOwnKey")?;
        Logins(self.0.clone()).revoke_own_key(&actor, &request.get_ref().name).await.map(Response::new)
    }

    async fn load_prices(
        &self,
        request: Request<api::LoadPricesRequest>,
    ) -> Result<Response<api::PriceChanges>, Status> {
        let actor = actor(&request, SERVICE, "LoadPrices")?;
        let _turn = self.0.listings.acquire().await.map_err(|_| Status::unavailable("the node stops"))?;
        Ok(Response::new(price_table::load(&self.0, &actor, request.into_inner()).await?))
    }

    async fn reset_prices(
        &self,
        request: Request<api::ResetPricesRequest>,
    ) -> Result<Response<api::PriceChanges>, Status> {
        let actor = actor(&request, SERVICE, "ResetPrices")?;
        let _turn = self.0.listings.acquire().await.map_err(|_| Status::unavailable("the node stops"))?;
        Ok(Response::new(price_table::reset(&self.0, &actor).await?))
    }

    async fn list_certificates(
        &self,
        request: Request<api::ListCertificatesRequest>,
    ) -> Result<Response<api::ListCertificatesResponse>, Status> {
        actor(&request, SERVICE, "ListCertificates")?;
        let _turn = self.0.listings.acquire().await.map_err(|_| Status::unavailable("the node stops"))?;
        Ok(Response::new(certificates::list(&self.0)))
    }

    async fn list_targets(
        &self,
        request: Request<api::ListTargetsRequest>,
    ) -> Result<Response<api::ListTargetsResponse>, Status> {
        let scope = scope::of(&actor(&request, SERVICE, "ListTargets")?, Role::Viewer);
        Ok(Response::new(models::targets(&self.0, &scope, request.get_ref()).await?))
    }

    async fn get_traffic(
        &self,
        request: Request<api::GetTrafficRequest>,
    ) -> Result<Response<api::GetTrafficResponse>, Status> {
        let scope = scope::of(&actor(&request, SERVICE, "GetTraffic")?, Role::Viewer);
        Ok(Response::new(traffic::get(&self.0, &scope, request.get_ref()).await?))
    }

    async fn list_service_health(
        &self,
        request: Request<api::ListServiceHealthRequest>,
    ) -> Result<Response<api::ListServiceHealthResponse>, Status> {
        let scope = scope::of(&actor(&request, SERVICE, "ListServiceHealth")?, Role::Viewer);
        Ok(Response::new(traffic::health::list(&self.0, &scope, request.get_ref()).await?))
    }

    async fn list_events(
        &self,
        request: Request<api::ListEventsRequest>,
    ) -> Result<Response<api::ListEventsResponse>, Status> {
        let actor = actor(&request, SERVICE, "ListEvents")?;
        Ok(Response::new(Box::pin(crate::events::list(&self.0, &actor, request.into_inner())).await?))
    }

    async fn check_models(
        &self,
        request: Request<api::CheckModelsRequest>,
    ) -> Result<Response<api::CheckModelsResponse>, Status> {
        let scope = scope::of(&actor(&request, SERVICE, "CheckModels")?, Role::Owner);
        Ok(Response::new(crate::explain::models::check(&self.0, &scope, request).await?))
    }

    async fn check_dependencies(
        &self,
        request: Request<api::CheckDependenciesRequest>,
    ) -> Result<Response<api::CheckDependenciesResponse>, Status> {
        let actor = actor(&request, SERVICE, "CheckDependencies")?;
        let scope = scope::of(&actor, Role::Owner);
        Ok(Response::new(probes::check(&self.0, actor, &scope, &request.get_ref().cursor).await?))
    }

    async fn check_records(
        &self,
        request: Request<api::CheckRecordsRequest>,
    ) -> Result<Response<api::CheckRecordsResponse>, Status> {
        actor(&request, SERVICE, "CheckRecords")?;
        Ok(Response::new(crate::cluster::record_chain::check(&self.0, &request.get_ref().cursor).await?))
    }

    async fn check_service(
        &self,
        request: Request<api::CheckServiceRequest>,
    ) -> Result<Response<api::CheckServiceResponse>, Status> {
        let actor = actor(&request, SERVICE, "CheckService")?;
        Ok(Response::new(Box::pin(crate::explain::upstreams::check(&self.0, &actor, request.get_ref())).await?))
    }

    async fn check_notifier(
        &self,
        request: Request<api::CheckNotifierRequest>,
    ) -> Result<Response<api::CheckNotifierResponse>, Status> {
        let scope = scope::of(&actor(&request, SERVICE, "CheckNotifier")?, Role::Owner);
        Ok(Response::new(crate::notify::check(&self.0, &scope, &request.get_ref().name).await?))
    }

    async fn preview_tools(
        &self,
        request: Request<api::PreviewToolsRequest>,
    ) -> Result<Response<api::PreviewToolsResponse>, Status> {
        let mut request = request;
        let actor = actor(&request, SERVICE, "PreviewTools")?;
        self.name_user(&actor, &mut request.get_mut().user, "", "user")?;
        let scope = scope::of(&actor, Role::Owner);
        Ok(Response::new(tools::preview(&self.0, &scope, &request).await?))
    }

    async fn summarize_usage(
        &self,
        request: Request<api::SummarizeUsageRequest>,
    ) -> Result<Response<api::SummarizeUsageResponse>, Status> {
        let mut request = request;
        let actor = actor(&request, SERVICE, "SummarizeUsage")?;
        let user = user_names::resolve(&self.0, &actor, &request.get_ref().user, "user").await?;
        request.get_mut().user.clone_from(&user);
        let coverage = scope::Coverage::of(&actor, request.get_ref().whose, "whose")?;
        // An own view must not keep one of the few threads for those while it waits for other nodes.
        let _turn = match OwnView::is_running() {
            true => None,
            false => Some(self.0.listings.acquire().await.map_err(|_| Status::unavailable("the node stops"))?),
        };
        let found = usage::get(&self.0, &coverage, request.into_inner()).await?;
        if found.rows.is_empty()
            && let Err(unknown) = user_names::require_known(&self.0, &actor, &user, "user")
            && !usage::knows_user(&self.0, &coverage, &user).await?
        {
            return Err(unknown.into());
        }
        Ok(Response::new(found))
    }

    async fn purge_cache(&self, request: Request<PurgeCacheRequest>) -> Result<Response<PurgeCacheResponse>, Status> {
        let actor = actor(&request, SERVICE, "PurgeCache")?;
        Ok(Response::new(cache::purge(&self.0, &actor, request.get_ref()).await?))
    }

    async fn read_access_log(
        &self,
        request: Request<api::ReadAccessLogRequest>,
    ) -> Result<Response<api::ReadAccessLogResponse>, Status> {
        let actor = actor(&request, SERVICE, "ReadAccessLog")?;
        let filter = request.get_ref().filter.clone().unwrap_or_default();
        let mut coverage = scope::Coverage::of(&actor, filter.whose, "filter.whose")?;
        if !filter.content.is_empty() {
            if filter.whose() == api::Whose::Own {
                return Err(Rejection::at("filter.content", "can't be combined with a view of one's own calls").into());
            }
            let scope = content::search_scope(&actor, coverage.scope, &filter.content, request.extensions().get())?;
            coverage = scope::Coverage { scope, own: None };
        }
        Ok(Response::new(Box::pin(access_log::read(&self.0, &actor, &coverage, request.into_inner())).await?))
    }

    async fn summarize_access_log(
        &self,
        request: Request<api::SummarizeAccessLogRequest>,
    ) -> Result<Response<api::SummarizeAccessLogResponse>, Status> {
        let actor = actor(&request, SERVICE, "SummarizeAccessLog")?;
        let whose = request.get_ref().filter.as_ref().map_or(0, |filter| filter.whose);
        let coverage = scope::Coverage::of(&actor, whose, "filter.whose")?;
        Ok(Response::new(Box::pin(access_log::summarize(&self.0, &actor, &coverage, request.into_inner())).await?))
    }

    async fn explain_decision(
        &self,
        request: Request<api::ExplainDecisionRequest>,
    ) -> Result<Response<api::Explanation>, Status> {
        let actor = actor(&request, SERVICE, "ExplainDecision")?;
        Ok(Response::new(why::with_manual(&self.0, why::decision(&self.0, &actor, &request).await?)))
    }

    async fn read_call_content(
        &self,
        request: Request<api::ReadCallContentRequest>,
    ) -> Result<Response<api::CallContent>, Status> {
        let scope = scope::of(&actor(&request, SERVICE, "ReadCallContent")?, Role::Owner);
        let (id, asked) = (&request.get_ref().id, request.extensions().get());
        Ok(Response::new(content::read(&self.0, &scope, id, asked).await?))
    }

    async fn erase_content(
        &self,
        request: Request<api::EraseContentRequest>,
    ) -> Result<Response<api::EraseContentResponse>, Status> {
        let actor = actor(&request, SERVICE, "EraseContent")?;
        let (user, asked) = (&request.get_ref().user, request.extensions().get());
        Ok(Response::new(erasure::erase(&self.0, &actor, user, asked).await?))
    }

    async fn diagnose(&self, request: Request<api::DiagnoseRequest>) -> Result<Response<api::Diagnosis>, Status> {
        actor(&request, SERVICE, "Diagnose")?;
        Ok(Response::new(diagnosis::collect(&self.0, request.into_inner()).await?))
    }

    async fn explain_request(
        &self,
        request: Request<api::ExplainRequestRequest>,
    ) -> Result<Response<api::Explanation>, Status> {
        let mut request = request;
        let actor = actor(&request, SERVICE, "ExplainRequest")?;
        if let Some(caller) = &mut request.get_mut().caller {
            self.name_user(&actor, &mut caller.user, "", "caller.user")?;
        }
        Ok(Response::new(why::with_manual(&self.0, why::request(&self.0, &actor, &request).await?)))
    }

    async fn get_cache_stats(
        &self,
        request: Request<GetCacheStatsRequest>,
    ) -> Result<Response<GetCacheStatsResponse>, Status> {
        let scope = scope::of(&actor(&request, SERVICE, "GetCacheStats")?, Role::Viewer);
        let _turn = self.0.listings.acquire().await.map_err(|_| Status::unavailable("the node stops"))?;
        Ok(Response::new(cache::stats(&self.0, &scope, request.get_ref()).await?))
    }

    async fn create_backup(
        &self,
        request: Request<CreateBackupRequest>,
    ) -> Result<Response<BoxStream<BackupPart>>, Status> {
        actor(&request, SERVICE, "CreateBackup")?;
        let passphrase = Zeroizing::new(request.into_inner().passphrase);
        let turn = self.0.backup_turn().await?;
        let (inner, runtime) = (self.0.clone(), Handle::current());
        let (sender, mut parts) = mpsc::channel(4);
        spawn_blocking(move || {
            // One at a time, until the caller has taken it.
            let _turn = turn;
            let send = |part| runtime.block_on(sender.send_timeout(part, PART_WITHIN)).is_ok();
            let send_paced = |data: &[u8]| {
                std::thread::sleep(PART_PAUSE);
                send(Ok(BackupPart { data: data.to_vec() }))
            };
            let made = backup::create(&inner, &passphrase, |data| match data.chunks(PART_BYTES).all(send_paced) {
                true => Ok(()),
                false => Err(Rejection::new(Code::DeadlineExceeded, "the caller isn't reading the backup")),
            });
            if let Err(rejection) = made {
                send(Err(rejection.into())); // the caller may have gone
            }
        });
        // An error comes before the first part, so it is the call's own status.
        let first = parts.recv().await.unwrap_or_else(|| Err(Status::unavailable("the backup was interrupted")))?;
        Ok(Response::new(Box::pin(tokio_stream::once(Ok(first)).chain(ReceiverStream::new(parts)))))
    }

    async fn restore_backup(
        &self,
        request: Request<Streaming<RestoreBackupRequest>>,
    ) -> Result<Response<RestoreBackupResponse>, Status> {
        let actor = actor(&request, SERVICE, "RestoreBackup")?;
        let _alone = self.0.backup_turn().await?;
        let upload = backup::Upload::receive(&self.0, request.into_inner()).await?;
        Ok(Response::new(backup::restore(&self.0, &actor, upload).await?))
    }
});
