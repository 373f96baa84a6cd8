//! The API of several changes as one, of waiting, locks and backups.

use std::{pin::Pin, time::Duration};

use octelium_api::{
    Kind, Object,
    control::{self, rotation::Step},
    name,
    status::{BadRequest, FieldViolation, with_detail},
};
use tokio_stream::Stream;
use tonic::{Request, Response, Status, Streaming};

use super::{Cluster, MapRef, take_data, without_data};

/// What a backup of this cluster begins with; the passphrase follows.
const MAGIC: &[u8] = b"BACKUP:";

#[tonic::async_trait]
impl control::control_service_server::ControlService for Cluster {
    async fn prepare_rotation(
        &self,
        request: Request<control::PrepareRotationRequest>,
    ) -> Result<Response<control::PreparedRotation>, Status> {
        self.enter("PrepareRotation", &request).map(|_| Response::new(control::PreparedRotation::default()))
    }

    async fn start_rotation(
        &self,
        request: Request<control::StartRotationRequest>,
    ) -> Result<Response<control::Rotation>, Status> {
        self.enter("StartRotation", &request)?.is_rotated = true;
        Ok(Response::new(control::Rotation { step: Step::Distribute.into(), ..Default::default() }))
    }

    async fn get_rotation(
        &self,
        request: Request<control::GetRotationRequest>,
    ) -> Result<Response<control::Rotation>, Status> {
        let step = if self.enter("GetRotation", &request)?.is_rotated { Step::Done } else { Step::Unset };
        Ok(Response::new(control::Rotation { step: step.into(), ..Default::default() }))
    }

    async fn apply(&self, request: Request<control::ApplyRequest>) -> Result<Response<control::ApplyResponse>, Status> {
        let mut inner = self.note("Apply");
        inner.request_ids.insert(request.get_ref().request_id.clone());
        inner.calls.pop();
        drop(inner);
        let mut inner = self.enter("Apply", &request)?;
        let request = request.into_inner();
        if request.files.iter().any(|file| file.ends_with("/older-node.yaml")) {
            let refusal = "ApplyRequest: this server does not know field number 7; nothing was changed";
            return Err(Status::invalid_argument(refusal));
        }
        let mut objects = inner.objects.clone();
        let mut results = Vec::new();
        for (index, change) in request.changes.into_iter().enumerate() {
            let kind: Kind = change.kind.parse().unwrap();
            let bytes = match change.change.unwrap() {
                control::change::Change::Put(bytes) => bytes,
                control::change::Change::Delete(reference) => {
                    let key = (kind, reference.name);
                    let Some(before) = objects.remove(&key) else {
                        return Err(refuse(&format!("changes[{index}]"), "there is no such resource"));
                    };
                    assert_eq!(before.uid(), reference.uid);
                    expect(&change.expected_version, Some(&before))?;
                    results.push(control::Result {
                        kind: kind.name().into(),
                        name: key.1,
                        operation: control::result::Operation::Deleted.into(),
                        before: without_data(before).encode(),
                        ..Default::default()
                    });
                    continue;
                }
            };
            let new = kind.decode_strictly(&bytes).map_err(Status::invalid_argument)?;
            if bytes.windows(14).any(|window| window == b"forbidden.test") {
                return Err(refuse(&format!("changes[{index}].spec.config.upstream.url"), "may not be used"));
            }
            let name = match kind {
                Kind::Service => name::canonical_service(new.name()),
                _ => new.name().to_owned(),
            };
            let before = objects.get(&(kind, name.clone())).cloned();
            expect(&change.expected_version, before.as_ref())?;
            let mut after = before.clone().unwrap_or_else(|| new.clone());
            after.overlay(&new);
            after.metadata_mut().name.clone_from(&name);
            after.set_envelope();
            take_data(&mut after, &new);
            let operation = match &before {
                None => control::result::Operation::Created,
                Some(before) if *before == after => control::result::Operation::Unchanged,
                Some(_) => control::result::Operation::Updated,
            };
            if operation != control::result::Operation::Unchanged {
                let metadata = after.metadata_mut();
                metadata.resource_version = uuid::Uuid::now_v7().to_string();
                if metadata.uid.is_empty() {
                    metadata.uid = uuid::Uuid::new_v4().to_string();
                }
            }
            objects.insert((kind, name.clone()), after.clone());
            results.push(control::Result {
                kind: kind.name().into(),
                name,
                operation: operation.into(),
                before: before.map(|before| without_data(before).encode()).unwrap_or_default(),
                after: without_data(after).encode(),
                ..Default::default()
            });
        }
        let kinds: Vec<Kind> = results
            .iter()
            .filter(|result| result.operation() != control::result::Operation::Unchanged)
            .map(|result| result.kind.parse().unwrap())
            .collect();
        if request.dry_run || kinds.is_empty() {
            return Ok(Response::new(control::ApplyResponse { results, index: 0, access: None }));
        }
        inner.objects = objects;
        kinds.into_iter().for_each(|kind| inner.changed(kind));
        Ok(Response::new(control::ApplyResponse { results, index: inner.index, access: None }))
    }

    async fn wait_for_index(
        &self,
        request: Request<control::WaitForIndexRequest>,
    ) -> Result<Response<control::WaitForIndexResponse>, Status> {
        let (in_effect, wait) = {
            let inner = self.enter("WaitForIndex", &request)?;
            (inner.in_effect.unwrap_or(inner.index), request.get_ref().timeout_milliseconds)
        };
        let reached = in_effect >= request.get_ref().index;
        if !reached {
            tokio::time::sleep(Duration::from_millis(wait.into())).await;
        }
        Ok(Response::new(control::WaitForIndexResponse { reached, index: in_effect }))
    }

    async fn wait_for_change(
        &self,
        request: Request<control::WaitForChangeRequest>,
    ) -> Result<Response<control::WaitForChangeResponse>, Status> {
        drop(self.enter("WaitForChange", &request)?);
        let request = request.into_inner();
        let kind: Kind = request.kind.parse().unwrap();
        for _ in 0..100 {
            let index = self.0.lock().unwrap().changes.get(&kind).copied().unwrap_or(1);
            if index > request.after {
                return Ok(Response::new(control::WaitForChangeResponse { index }));
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(Response::new(control::WaitForChangeResponse { index: request.after }))
    }

    async fn set_lock(
        &self,
        request: Request<control::SetLockRequest>,
    ) -> Result<Response<control::SetLockResponse>, Status> {
        let mut inner = self.enter("SetLock", &request)?;
        let request = request.into_inner();
        let key = (request.kind.parse().unwrap(), request.r#ref.unwrap().name);
        if !inner.objects.contains_key(&key) {
            return Err(Status::not_found(format!("there is no {} `{}`", key.0, key.1)));
        }
        let changed = if request.is_locked { inner.locks.insert(key) } else { inner.locks.remove(&key) };
        Ok(Response::new(control::SetLockResponse { index: u64::from(changed) * 7 }))
    }

    async fn list_connections(
        &self,
        _: Request<control::ListConnectionsRequest>,
    ) -> Result<Response<control::ListConnectionsResponse>, Status> {
        Err(Status::unimplemented("ListConnections"))
    }

    async fn create_task(
        &self,
        _: Request<control::CreateTaskRequest>,
    ) -> Result<Response<control::CreateTaskResponse>, Status> {
        Err(Status::unimplemented("tested with a real node"))
    }

    async fn list_tasks(
        &self,
        _: Request<control::ListTasksRequest>,
    ) -> Result<Response<control::ListTasksResponse>, Status> {
        Err(Status::unimplemented("tested with a real node"))
    }

    async fn end_task(&self, _: Request<control::EndTaskRequest>) -> Result<Response<control::Task>, Status> {
        Err(Status::unimplemented("tested with a real node"))
    }

    async fn list_balances(
        &self,
        _: Request<control::ListBalancesRequest>,
    ) -> Result<Response<control::ListBalancesResponse>, Status> {
        Err(Status::unimplemented("tested with a real node"))
    }

    async fn list_offered_models(
        &self,
        _: Request<control::ListOfferedModelsRequest>,
    ) -> Result<Response<control::ListOfferedModelsResponse>, Status> {
        Err(Status::unimplemented("tested with a real node"))
    }

    async fn list_permissions(
        &self,
        _: Request<control::ListPermissionsRequest>,
    ) -> Result<Response<control::ListPermissionsResponse>, Status> {
        Err(Status::unimplemented("tested with a real node"))
    }

    async fn delete_connections(
        &self,
        _: Request<control::DeleteConnectionsRequest>,
    ) -> Result<Response<control::DeleteConnectionsResponse>, Status> {
        Err(Status::unimplemented("DeleteConnections"))
    }

    async fn get_cluster(
        &self,
        request: Request<control::GetClusterRequest>,
    ) -> Result<Response<control::Cluster>, Status> {
        let nodes = self.enter("GetCluster", &request)?.nodes.clone();
        Ok(Response::new(control::Cluster { nodes, ..control::Cluster::default() }))
    }

    async fn set_node_drained(
        &self,
        request: Request<control::SetNodeDrainedRequest>,
    ) -> Result<Response<control::SetNodeDrainedResponse>, Status> {
        let mut inner = self.enter("SetNodeDrained", &request)?;
        let request = request.into_inner();
        let node = inner.nodes.iter_mut().find(|node| node.id == request.id);
        node.ok_or_else(|| Status::not_found("no such node"))?.is_drained = request.is_drained;
        Ok(Response::new(control::SetNodeDrainedResponse {}))
    }

    async fn list_rate_limits(
        &self,
        request: Request<control::ListRateLimitsRequest>,
    ) -> Result<Response<control::ListRateLimitsResponse>, Status> {
        let inner = self.enter("ListRateLimits", &request)?;
        let request = request.into_inner();
        let selector = request.selector.unwrap_or_default();
        let mut found = inner.rate_limits.clone();
        found.retain(|counter| selects(&selector, counter));
        let total = found.len() as u64;
        found.truncate(request.limit as usize);
        Ok(Response::new(control::ListRateLimitsResponse { rate_limits: found, total, is_partial: false, unnamed: 0 }))
    }

    async fn purge_cache(
        &self,
        _: Request<control::PurgeCacheRequest>,
    ) -> Result<Response<control::PurgeCacheResponse>, Status> {
        Err(Status::unimplemented("tested with a real node"))
    }

    async fn read_access_log(
        &self,
        _: Request<control::ReadAccessLogRequest>,
    ) -> Result<Response<control::ReadAccessLogResponse>, Status> {
        Err(Status::unimplemented("tested with a real node"))
    }

    async fn summarize_access_log(
        &self,
        _: Request<control::SummarizeAccessLogRequest>,
    ) -> Result<Response<control::SummarizeAccessLogResponse>, Status> {
        Err(Status::unimplemented("tested with a real node"))
    }

    async fn get_traffic(
        &self,
        _: Request<control::GetTrafficRequest>,
    ) -> Result<Response<control::GetTrafficResponse>, Status> {
        Err(Status::unimplemented("tested with a real node"))
    }

    async fn list_service_health(
        &self,
        _: Request<control::ListServiceHealthRequest>,
    ) -> Result<Response<control::ListServiceHealthResponse>, Status> {
        Err(Status::unimplemented("tested with a real node"))
    }

    async fn list_events(
        &self,
        _: Request<control::ListEventsRequest>,
    ) -> Result<Response<control::ListEventsResponse>, Status> {
        Err(Status::unimplemented("tested with a real node"))
    }

    async fn get_cache_stats(
        &self,
        _: Request<control::GetCacheStatsRequest>,
    ) -> Result<Response<control::GetCacheStatsResponse>, Status> {
        Err(Status::unimplemented("tested with a real node"))
    }

    async fn summarize_usage(
        &self,
        _: Request<control::SummarizeUsageRequest>,
    ) -> Result<Response<control::SummarizeUsageResponse>, Status> {
        Err(Status::unimplemented("tested with a real node"))
    }

    async fn release_rate_limits(
        &self,
        request: Request<control::ReleaseRateLimitsRequest>,
    ) -> Result<Response<control::ReleaseRateLimitsResponse>, Status> {
        drop(self.enter("ReleaseRateLimits", &request)?);
        let freed =
            control::ReleaseRateLimitsResponse { count: 1, index: 7, micro_dollars: 4_820_000, ..Default::default() };
        let is_held = request.into_inner().selector.unwrap_or_default().plugin == "budget/team";
        Ok(Response::new(if is_held { freed } else { control::ReleaseRateLimitsResponse::default() }))
    }

    async fn reset_rate_limits(
        &self,
        request: Request<control::ResetRateLimitsRequest>,
    ) -> Result<Response<control::ResetRateLimitsResponse>, Status> {
        let mut inner = self.enter("ResetRateLimits", &request)?;
        let request = request.into_inner();
        let selector = request.selector.unwrap_or_default();
        let before = inner.rate_limits.len();
        inner.rate_limits.retain(|counter| !request.all && !selects(&selector, counter));
        let count = (before - inner.rate_limits.len()) as u64;
        Ok(Response::new(control::ResetRateLimitsResponse { count, index: 7, unnamed: u64::from(!request.all) }))
    }

    async fn remove_node(
        &self,
        request: Request<control::RemoveNodeRequest>,
    ) -> Result<Response<control::RemoveNodeResponse>, Status> {
        let mut inner = self.enter("RemoveNode", &request)?;
        if inner.nodes.len() == 1 {
            return Err(Status::failed_precondition("it is the last one: stop it instead"));
        }
        inner.nodes.retain(|node| node.id != request.get_ref().id);
        Ok(Response::new(control::RemoveNodeResponse {}))
    }

    async fn create_backup(
        &self,
        request: Request<control::CreateBackupRequest>,
    ) -> Result<Response<Pin<Box<dyn Stream<Item = Result<control::BackupPart, Status>> + Send>>>, Status> {
        let inner = self.enter("CreateBackup", &request)?;
        let mut parts = vec![
            Ok(control::BackupPart { data: [MAGIC, &request.get_ref().passphrase].concat() }),
            Ok(control::BackupPart { data: vec![0; 600_000] }),
        ];
        if inner.breaks_off {
            parts.push(Err(Status::unavailable("no leader")));
        }
        Ok(Response::new(Box::pin(tokio_stream::iter(parts))))
    }

    async fn restore_backup(
        &self,
        request: Request<Streaming<control::RestoreBackupRequest>>,
    ) -> Result<Response<control::RestoreBackupResponse>, Status> {
        use control::restore_backup_request::Part;
        let breaks_off = self.enter("RestoreBackup", &request.map_ref())?.breaks_off;
        let mut stream = request.into_inner();
        let (mut begin, mut data) = (None, Vec::new());
        while let Some(message) = stream.message().await? {
            match message.part.unwrap() {
                Part::Begin(first) => begin = Some(first),
                Part::Data(part) => {
                    assert!(part.len() <= 256 << 10);
                    data.extend(part);
                }
            }
        }
        let begin = begin.unwrap();
        if !data.starts_with(&[MAGIC, &begin.passphrase].concat()) {
            return Err(Status::invalid_argument("the passphrase does not open this backup"));
        }
        assert_eq!(data.len(), MAGIC.len() + begin.passphrase.len() + 600_000);
        if breaks_off && !begin.dry_run {
            return Err(Status::internal("it broke off"));
        }
        Ok(Response::new(control::RestoreBackupResponse {
            created: 2,
            deleted: u32::from(begin.prune),
            index: u64::from(!begin.dry_run) * 9,
            domain: "old.example".to_owned(),
            ..Default::default()
        }))
    }
}

/// Whether the version that must be stored is.
fn expect(version: &str, stored: Option<&Object>) -> Result<(), Status> {
    match version {
        "" => Ok(()),
        version if stored.is_some_and(|stored| stored.resource_version() == version) => Ok(()),
        _ => Err(Status::out_of_range("the resource was changed meanwhile")),
    }
}

fn refuse(field: &str, description: &str) -> Status {
    let violation = FieldViolation { field: field.into(), description: description.into() };
    let request = BadRequest { field_violations: vec![violation] };
    with_detail(tonic::Code::InvalidArgument, "1 violation".into(), &request)
}

fn selects(selector: &control::RateLimitSelector, counter: &control::RateLimit) -> bool {
    let same = |wanted: &str, found: &str| wanted.is_empty() || wanted == found;
    same(&selector.service, &counter.service)
        && same(&selector.plugin, &counter.plugin)
        && same(&selector.key, &counter.key)
}
