//! The metrics of the node itself: their names, what they mean, where they come from.

use std::{
    collections::{BTreeMap, HashSet},
    sync::atomic::Ordering,
    time::Duration,
};

use octelium_actors::{
    membership::envelope::DropReason, rate_limiter::counters::WaitOutcome, router::balancing::Condition,
    supervisor::Restarts,
};
use octelium_consensus::{check::Health, drained_key};
use octelium_http::{memory::Pressure, occupancy::Occupancy};
use octelium_proxy::{
    inbound::{admission::AdmissionError, shed},
    observe::counts::CLASSES,
    respond::Code,
};
use octelium_telemetry::metrics::{Descriptor, Family, Point, SERIES_DEFAULT, Value};
use opentelemetry_semantic_conventions::attribute as semconv;

use super::{Sources, workers::WorkerGauges};
use crate::system;

impl Sources {
    /// All metrics with their present values, those of requests included.
    pub fn collect(&self) -> Vec<Family> {
        let mut out = Out(self.telemetry.registry.collect());
        self.requests(&mut out);
        self.workers(&mut out);
        self.endpoints(&mut out);
        self.tunnels(&mut out);
        self.actors(&mut out);
        self.restarts(&mut out);
        self.exports(&mut out);
        self.raft(&mut out);
        self.gossip(&mut out);
        self.rate_limits(&mut out);
        self.notifications(&mut out);
        self.archive(&mut out);
        self.dependencies(&mut out);
        self.kept_records(&mut out);
        self.pools(&mut out);
        self.health(&mut out);
        self.self_check(&mut out);
        memory(&mut out);
        out.0
    }

    fn kept_records(&self, out: &mut Out) {
        let Some(stats) = self.records.as_ref().map(|store| store.stats()) else { return };
        out.counter("octelium.records.written", "Access records that were kept on disk", stats.written);
        out.counter(
            "octelium.records.lost",
            "Access records that a slow, full or failing disk didn't take",
            stats.lost,
        );
        out.counter(
            "octelium.records.evicted_files",
            "Files of records that were deleted early, for space",
            stats.evicted_files,
        );
        out.counter(
            "octelium.records.repaired_files",
            "Files of records that had a torn or damaged part",
            stats.repaired_files,
        );
    }

    fn pools(&self, out: &mut Out) {
        let all = self.occupancy();
        let mut family = |name, help, value: fn(&Occupancy) -> usize| {
            let points = all.iter().map(|one| {
                let mut labels = vec![
                    ("octelium.pool", one.pool.to_owned()),
                    ("octelium.when_full", one.when_full.name().to_owned()),
                ];
                labels.extend_from_slice(&one.labels);
                Point { labels, value: Value::Gauge(whole(value(one))), since: Duration::ZERO }
            });
            out.0.push(Family { descriptor: Descriptor::plain(name, help), points: points.collect() });
        };
        family("octelium.pool.used", "The items or bytes in a pool, queue or cache", |one| one.used);
        family("octelium.pool.limit", "The most that a pool, queue or cache takes", |one| one.limit);
    }

    fn health(&self, out: &mut Out) {
        let is_drained = self.replica.state().key(&drained_key(self.replica.node_id())).is_some();
        let is_planned = is_drained || self.is_leaving();
        out.gauge("octelium.maintenance", "1 if the node is drained or was told to stop", f64::from(is_planned));
        let is_lost = self.views.freshness.is_quorum_lost();
        out.gauge("octelium.quorum_lost", "1 if no majority of the voters answers", f64::from(is_lost));
        out.gauge("octelium.view_age_max_seconds", "The setting viewAgeMax", self.views.age_max.as_secs_f64());
        let stall = self.replica.disk_stall().as_secs_f64();
        out.gauge(
            "octelium.disk_stall_seconds",
            "How long a write takes while the disk hangs, fails or is slow",
            stall,
        );
    }

    fn self_check(&self, out: &mut Out) {
        let own = self.replica.node_id();
        let known = self.replica.known_health();
        let has_passed = known.get(&own) == Some(&Health::Passed);
        out.gauge("octelium.self_check_passed", "1 if this node's self-check has passed", f64::from(has_passed));

        let named = known.iter().filter(|(id, health)| **id == own || **health == Health::Failed);
        let named: Vec<_> =
            named.map(|(id, health)| (format!("{id:016x}"), f64::from(*health == Health::Failed))).collect();
        let failed: Vec<_> = named.iter().map(|(node, has_failed)| ([("node", node.as_str())], *has_failed)).collect();
        out.gauges("octelium.self_check_failed", "1 for a node that the self-checks find at fault", &failed);

        let help = "Files of the log and snapshots that were found damaged or missing";
        out.counter("octelium.damaged_files", help, self.replica.damaged_files());
    }

    fn dependencies(&self, out: &mut Out) {
        let failing =
            self.pool_owners.control.failing_dependencies().map(|(kind, count)| ([("kind", kind)], whole(count)));
        out.gauges("octelium.dependencies_failing", "Dependencies that fail this node's probes", &failing);
    }

    fn archive(&self, out: &mut Out) {
        let control = &self.pool_owners.control;
        let backups = control.backup_status().unwrap_or_default();
        let records = control.record_upload_status().unwrap_or_default();
        let last = backups.last_at.map_or(0.0, |at| at.seconds as f64);
        out.gauge(
            "octelium.backup_period_seconds",
            "The time between scheduled backups, or 0",
            backups.every_seconds as f64,
        );
        out.gauge("octelium.backup_last_timestamp_seconds", "When the last one was made, in Unix time, or 0", last);
        out.gauge("octelium.backup_overdue", "1 if two scheduled backups were missed", f64::from(backups.is_overdue));
        out.gauge("octelium.archive_waiting_files", "Files of records to upload", records.waiting_files as f64);
        out.gauge(
            "octelium.archive_failing_seconds",
            "How long uploads of records have failed",
            records.failing_seconds as f64,
        );
    }

    fn notifications(&self, out: &mut Out) {
        let (sent, failed) = (&self.notifications.sent, &self.notifications.failed);
        out.counter("octelium.notifications_sent", "Messages that receivers accepted", sent.load(Ordering::Relaxed));
        out.counter("octelium.notifications_failed", "Failed attempts to deliver one", failed.load(Ordering::Relaxed));
        let waiting =
            if self.replica.is_leader() { octelium_control::notify::waiting(&self.replica.state()) } else { 0 };
        out.gauge("octelium.notifications_waiting", "Messages that wait; counted by the leader", whole(waiting));
    }

    fn requests(&self, out: &mut Out) {
        let program = [("version", env!("CARGO_PKG_VERSION")), ("time_zones", octelium_policy::zones::version())];
        out.gauges(
            "octelium.build_info",
            "The versions of the program and of the IANA time zone database",
            &[(program, 1.0)],
        );
        out.gauge(
            "octelium.ready",
            "1 if the node is ready, as in /readyz",
            f64::from(u8::from(self.unready().is_none())),
        );
        if let Some(end) = self.certificates.end() {
            out.gauge(
                "octelium.certificate_end_timestamp_seconds",
                "When the first tlsCertificate expires, in Unix time",
                end as f64,
            );
        }
        if let Some(count) = &self.objects_not_ready {
            let help = "Kubernetes objects that aren't ready; counted by the leader";
            out.gauge("octelium.kubernetes_objects_not_ready", help, whole(count.load(Ordering::Relaxed)));
        }
        let help = "Kubernetes routes and Ingresses that answer 500 to all or some requests";
        let closed = octelium_control::owned::routes::closed(&self.replica.state()).len();
        out.gauge("octelium.kubernetes_routes_closed", help, whole(closed));
        let acme = self.certificates.acme_health();
        if let Some(end) = acme.end {
            out.gauge(
                "octelium.acme_certificate_end_timestamp_seconds",
                "When the first certificate from ACME expires, in Unix time",
                end as f64,
            );
        }
        out.gauge(
            "octelium.acme_certificates_expiring",
            "Certificates from ACME that have less than an eighth of their life left",
            acme.expiring as f64,
        );
        out.gauge("octelium.acme_orders_failing", "Orders whose last attempt failed", acme.failing as f64);
        let by_class: Vec<_> =
            CLASSES.iter().zip(self.totals.by_class()).map(|(class, n)| ([("class", *class)], n)).collect();
        out.counters(
            "octelium.requests",
            "Requests that ended, by the class of their status; none: the caller went away",
            &by_class,
        );
        let by_code: Vec<_> =
            Code::ALL.iter().zip(self.totals.by_code()).map(|(code, n)| ([("code", code.text())], n)).collect();
        out.counters(
            "octelium.refusals",
            "Requests that this node refused, or whose upstream failed, by their code",
            &by_code,
        );
        if let Some(ending) = octelium_control::expiry::of_root(&self.replica.state()) {
            out.gauge(
                "octelium.root_credential_expiry_timestamp_seconds",
                "When the first of root's Credentials expires, in Unix time",
                ending.at_unix as f64,
            );
        }
        out.gauge("octelium.connections", "Connections of callers", whole(self.connections.open()));
        let refused = AdmissionError::ALL.map(|why| ([("setting", why.setting())], self.connections.refused(why)));
        out.counters(
            "octelium.connections_refused",
            "Connections that were refused, by the setting that caused it",
            &refused,
        );
        out.counter(
            "octelium.http2_stream_limit_reached",
            "How often a caller's connection reached http2StreamsMax",
            self.totals.stream_limits(),
        );
        out.gauge("octelium.requests_under_way", "Requests in flight", whole(self.connections.requests_in_flight()));
        out.counter(
            "octelium.access_log_lost_records",
            "Records of the access log that were dropped or not written",
            self.lost_records.load(Ordering::Relaxed),
        );
    }

    fn workers(&self, out: &mut Out) {
        let all: Vec<_> = self.workers.iter().map(WorkerGauges::read).collect();
        let names: Vec<_> = (0..all.len()).map(|index| format!("worker-{index}")).collect();
        let busy =
            names.iter().zip(&all).map(|(name, of)| ([("thread.name", &**name)], Value::Sum(of.busy.as_secs_f64())));
        out.family(Descriptor::seconds("octelium.worker.busy", "Time that a worker spent running tasks"), busy);
        let pooled = [
            ([(semconv::NETWORK_PROTOCOL_VERSION, "1.1")], whole(all.iter().map(|of| of.idle_http1).sum())),
            ([(semconv::NETWORK_PROTOCOL_VERSION, "2")], whole(all.iter().map(|of| of.open_http2).sum())),
        ];
        out.gauges("octelium.upstream.pool.connections", "Connections that are ready for a request", &pooled);
        let opened = all.iter().map(|of| of.opened).sum();
        out.counter("octelium.upstream.connections.opened", "TCP connections that workers opened", opened);
    }

    fn endpoints(&self, out: &mut Out) {
        let routes = self.views.routes.load_full();
        let (mut seen, mut avoided) = (HashSet::new(), BTreeMap::<_, HashSet<_>>::new());
        for route in routes.all().filter(|route| seen.insert(&route.uid)) {
            for report in route.balancing().reports() {
                let reason = match report.condition {
                    Condition::Ready | Condition::Recovering | Condition::HalfOpen => continue,
                    Condition::Unhealthy(_) => "health_check",
                    Condition::Ejected(_) => "ejected",
                    Condition::Open(_) => "circuit_open",
                    Condition::EjectedForOne(_) | Condition::OpenForOne(_) => "one_caller",
                };
                avoided.entry((report.origin, reason)).or_default().insert(&route.uid);
            }
        }
        let points = avoided.iter().take(SERIES_DEFAULT).map(|((origin, reason), services)| {
            ([("octelium.upstream", origin.as_str()), ("octelium.reason", *reason)], whole(services.len()))
        });
        out.gauges("octelium.upstream.unhealthy", "Services that avoid an endpoint", &points.collect::<Vec<_>>());
    }

    fn tunnels(&self, out: &mut Out) {
        let tunnels = &self.tunnels;
        out.gauge(
            "octelium.tunnels",
            "Connected Sessions whose tunnel ends at this node",
            whole(tunnels.table.count()),
        );
        out.gauge(
            "octelium.tunnel_buffer_bytes",
            "What the connections inside tunnels have reserved; tunnelBufferBytesMax is its bound",
            whole(tunnels.budget.used()),
        );
        out.counter(
            "octelium.tunnel_spoofed_packets",
            "Packets that were dropped because their source wasn't their client's address",
            tunnels.inlet.spoofed.load(Ordering::Relaxed),
        );
    }

    /// A mailbox holds one message at a time, so what waits for an actor is counted where it lies.
    fn actors(&self, out: &mut Out) {
        let applied = self.replica.state().index();
        let backlogs = [
            ("router", applied.saturating_sub(self.views.routes.index()) as f64),
            ("sessions", applied.saturating_sub(self.views.sessions.index()) as f64),
            ("rate_limiter", whole(self.views.limiter.counters().backlog())),
        ];
        let backlogs = backlogs.map(|(actor, backlog)| ([("octelium.actor", actor)], backlog));
        out.gauges("octelium.actor.mailbox.backlog", "Log entries or counters that wait for an actor", &backlogs);
    }

    fn restarts(&self, out: &mut Out) {
        let series = |label, restarts: &Restarts| -> Vec<_> {
            restarts.read().into_iter().map(|(name, count)| ([(label, name)], count)).collect()
        };
        out.counters(
            "octelium.actor.restarts",
            "Restarts of an actor",
            &series("octelium.actor", &self.actor_restarts),
        );
        out.counters("octelium.task.restarts", "Restarts of a task", &series("octelium.task", &self.task_restarts));
    }

    fn exports(&self, out: &mut Out) {
        let queues = self.telemetry.queues();
        let (mut up, mut queued, mut items) = (Vec::new(), Vec::new(), Vec::new());
        for queue in &queues {
            let (receiver, signal) =
                (("octelium.receiver", &*queue.receiver), ("octelium.signal", queue.signal.name()));
            let stats = queue.stats();
            up.push(([receiver, signal], f64::from(stats.error.is_none())));
            queued.push(([receiver, signal], Value::Gauge(whole(stats.bytes))));
            let results = [("sent", stats.sent), ("queue_full", stats.overflowed), ("rejected", stats.rejected)];
            items.extend(results.map(|(result, count)| ([receiver, signal, ("octelium.result", result)], count)));
        }
        out.gauges("octelium.exporter.up", "0 if the last export to a receiver failed", &up);
        out.family(Descriptor::bytes("octelium.exporter.queue.size", "What waits for a receiver"), queued);
        out.counters("octelium.exporter.items", "Records, spans and data points, by what became of them", &items);
    }

    fn raft(&self, out: &mut Out) {
        let [commit, lease_request] = self.raft_times.0.lock().clone().map(Value::Histogram);
        out.single(
            "octelium.raft_commit_seconds",
            "Time from a proposal on this node until it is committed and applied",
            commit,
        );
        out.single("octelium.rate_limit_ask_seconds", "Duration of requests for leases", lease_request);
        let status = self.replica.group_status();
        out.gauge("octelium.raft_term", "The term", status.term as f64);
        out.gauge("octelium.raft_is_leader", "1 on the node that leads", f64::from(u8::from(status.is_leader)));
        out.gauge("octelium.raft_has_leader", "1 if this node knows a leader", f64::from(u8::from(status.has_leader)));
        out.counter(
            "octelium.raft_leader_changes",
            "Changes of the leader that this node has seen in its log",
            self.replica.metrics().leader_changes(),
        );
        out.gauge(
            "octelium.disk_full",
            "1 if the data directory's disk has no room for changes, which are refused; requests are still served",
            f64::from(u8::from(self.replica.check_disk_space(0).is_err())),
        );
        out.gauge(
            "octelium.clock_skew_seconds",
            "How far this node's clock is ahead of the cluster's time; negative: behind",
            self.replica.clock_skew_millis() as f64 / 1_000.0,
        );
        out.gauge("octelium.raft_log_index", "The last entry of this node's log", status.last_log as f64);
        out.gauge("octelium.raft_applied_index", "The last entry that this node applied", status.applied as f64);
        out.gauge("octelium.view_index", "The log entry whose state decides requests", self.views.index() as f64);
        let age = self.view_age.freshness.age();
        let age = if age == Duration::MAX { f64::INFINITY } else { age.as_secs_f64() };
        out.gauge(
            "octelium.view_age_seconds",
            "Time since the last contact with a leader that has a quorum; limited by viewAgeMax",
            age,
        );
        let members = [([("role", "voter")], whole(status.voters)), ([("role", "learner")], whole(status.learners))];
        out.gauges("octelium.raft_members", "Members of the cluster", &members);
        if status.is_leader {
            let members = self.replica.known_members();
            let named: Vec<_> = members.iter().map(|member| (format!("{:016x}", member.id), member)).collect();
            let lags: Vec<_> =
                named.iter().map(|(node, member)| ([("node", node.as_str())], member.lag as f64)).collect();
            out.gauges(
                "octelium.raft_member_lag_entries",
                "Entries that a member is known to lack; reported by the leader",
                &lags,
            );
            let silent = named.iter().filter_map(|(node, member)| {
                member.silent.map(|silent| ([("node", node.as_str())], silent.as_secs_f64()))
            });
            let silent: Vec<_> = silent.collect();
            out.gauges(
                "octelium.raft_member_silent_seconds",
                "How long a member did not answer; reported by the leader",
                &silent,
            );
            let planned = named.iter().map(|(node, member)| {
                let is_planned = member.is_drained || self.replica.has_announced_stop(member.id);
                ([("node", node.as_str())], f64::from(is_planned))
            });
            out.gauges(
                "octelium.raft_member_maintenance",
                "1 if a member is drained or has announced a stop; reported by the leader",
                &planned.collect::<Vec<_>>(),
            );
        }
    }

    fn gossip(&self, out: &mut Out) {
        let peers = self.views.peers.all();
        let live = peers.values().filter(|peer| peer.is_live).count();
        let members = [([("state", "live")], whole(live)), ([("state", "silent")], whole(peers.len() - live))];
        out.gauges("octelium.gossip_members", "Other nodes that gossip knows", &members);
        let counts = self.views.peers.counts();
        let mut datagrams = vec![
            ([("result", "accepted")], counts.accepted()),
            ([("result", "sent")], counts.sent()),
            ([("result", "unsent")], counts.unsent()),
        ];
        datagrams.extend(DropReason::ALL.map(|why| ([("result", why.name())], counts.dropped(why))));
        out.counters("octelium.gossip_datagrams", "Datagrams of gossip, by what became of them", &datagrams);
    }

    fn rate_limits(&self, out: &mut Out) {
        let counters = self.views.limiter.counters();
        let metrics = counters.metrics();
        out.gauge(
            "octelium.rate_limit_granted_counters",
            "Counters in use in the whole cluster",
            whole(self.replica.state().grants().len()),
        );
        out.gauge("octelium.rate_limit_counters", "Counters that this node knows", whole(counters.len()));
        out.gauge("octelium.rate_limit_leases", "Leases that this node holds", metrics.leases() as f64);
        out.counter(
            "octelium.rate_limit_asks",
            "Requests for leases that this node sent, each for any number of counters",
            metrics.requests(),
        );
        let waits = WaitOutcome::ALL.map(|waited| ([("result", result(waited))], metrics.waits(waited)));
        out.counters("octelium.rate_limit_waits", "Requests that waited for the cluster at a limit", &waits);
        out.single(
            "octelium.rate_limit_wait_seconds",
            "Total time that requests waited at a limit",
            Value::Sum(metrics.waited().as_secs_f64()),
        );
        out.counter(
            "octelium.rate_limit_crowded",
            "Requests for which there was no room for a counter or a wait",
            counters.rejected_at_capacity(),
        );
        out.counter(
            "octelium.rate_limit_local_admissions",
            "Requests that this node admitted from its own part of a limit, without a quorum",
            counters.parts.admitted(),
        );
        let warnings = self.views.budgets.warnings();
        let percents: Vec<_> = warnings.iter().map(|(warning, _)| warning.percent.to_string()).collect();
        let series = warnings.iter().zip(&percents).map(|((warning, count), percent)| {
            let (service, plugin) = (warning.service.as_str(), warning.plugin.as_str());
            (
                [("octelium.service", service), ("octelium.plugin", plugin), ("octelium.percent", percent.as_str())],
                *count,
            )
        });
        out.counters(
            "octelium.budget_warnings",
            "Budgets that reached a percentage of warnAt",
            &series.collect::<Vec<_>>(),
        );
    }
}

fn memory(out: &mut Out) {
    let usage = system::memory::usage();
    out.gauge("octelium.memory_used_bytes", "The memory that the node uses", usage.used as f64);
    out.gauge("octelium.memory_limit_bytes", "The memory that it may use", usage.limit as f64);
    out.gauge("octelium.memory_available_bytes", "The memory that it can still get", usage.available as f64);
    let help = "0: none; 1: caches shrink; 2: large requests are refused; 3: they are ended";
    out.gauge("octelium.memory_pressure", help, f64::from(Pressure::current() as u8));
    out.counter(
        "octelium.memory_shed_requests",
        "Requests that were refused or ended for lack of memory",
        shed::count(),
    );
}

fn result(waited: WaitOutcome) -> &'static str {
    match waited {
        WaitOutcome::Admitted => "admitted",
        WaitOutcome::Exceeded => "exceeded",
        WaitOutcome::Unavailable => "unavailable",
    }
}

fn whole(count: usize) -> f64 {
    count as f64
}

/// Labels: names as in OTLP, and values.
type Labels<'a, const N: usize> = [(&'static str, &'a str); N];

struct Out(Vec<Family>);

impl Out {
    fn family<'a, const N: usize>(
        &mut self,
        descriptor: Descriptor,
        values: impl IntoIterator<Item = (Labels<'a, N>, Value)>,
    ) {
        let points = values.into_iter().map(|(labels, value)| Point {
            labels: labels.map(|(name, text)| (name, text.to_owned())).into(),
            value,
            since: Duration::ZERO,
        });
        self.0.push(Family { descriptor, points: points.collect() });
    }

    fn single(&mut self, name: &'static str, help: &'static str, value: Value) {
        self.family(Descriptor::plain(name, help), [([], value)]);
    }

    fn gauge(&mut self, name: &'static str, help: &'static str, value: f64) {
        self.single(name, help, Value::Gauge(value));
    }

    fn gauges<const N: usize>(&mut self, name: &'static str, help: &'static str, values: &[(Labels<'_, N>, f64)]) {
        self.family(
            Descriptor::plain(name, help),
            values.iter().map(|(labels, value)| (*labels, Value::Gauge(*value))),
        );
    }

    fn counter(&mut self, name: &'static str, help: &'static str, value: u64) {
        self.single(name, help, Value::Count(value));
    }

    fn counters<const N: usize>(&mut self, name: &'static str, help: &'static str, values: &[(Labels<'_, N>, u64)]) {
        self.family(
            Descriptor::plain(name, help),
            values.iter().map(|(labels, value)| (*labels, Value::Count(*value))),
        );
    }
}
