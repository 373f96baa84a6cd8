"""For each alert, series that fire it and similar ones that don't. Values are in promtool's notation, one for each minute."""

from typing import NamedTuple

Series = dict[str, str]
DAY = 86400


class Case(NamedTuple):
    firing: Series
    quiet: Series


def steady(value: int) -> str:
    return f"{value}+0x70"


def rising(per_minute: int) -> str:
    return f"0+{per_minute}x70"


def briefly(minutes: int, value: int = 1, usual: int = 0) -> str:
    return f"{usual}+0x4 {f'{value} ' * minutes}{steady(usual)}"


def case(selector: str, firing: str, quiet: str, beside: Series | None = None) -> Case:
    return Case({selector: firing} | (beside or {}), {selector: quiet} | (beside or {}))


def slow(histogram: str, labels: str = "") -> Case:
    fast, *slower = (f'{histogram}_bucket{{le="{bound}", {labels}}}' for bound in ("0.1", "10", "+Inf"))
    return case(fast, rising(10), rising(100), dict.fromkeys(slower, rising(100)))


def pool(name: str, when_full: str, percent: str) -> Series:
    labels = f'{{octelium_pool="{name}", octelium_when_full="{when_full}"}}'
    return {f"octelium_pool_used{labels}": percent, f"octelium_pool_limit{labels}": steady(100)}


IN_SERVICE = {"octelium_maintenance": steady(0)}
SILENT = 'octelium_raft_member_silent_seconds{node="b"}'
MEMBER_MAINTENANCE = 'octelium_raft_member_maintenance{node="b"}'
LEADER_CHANGES = "octelium_raft_leader_changes_total"

CASES = {
    "OcteliumServiceFailing": case(
        'octelium_service_errors_total{octelium_service="a", octelium_fault="server"}',
        rising(6),
        rising(4),
        {'octelium_service_requests_total{octelium_service="a"}': rising(100)},
    ),
    "OcteliumUpstreamSlow": slow("http_client_request_duration_seconds", 'octelium_service="a"'),
    "OcteliumEndpointUnhealthy": case("octelium_upstream_unhealthy", steady(1), briefly(2)),
    "OcteliumRateLimitTripped": case('octelium_plugin_runs_total{error_type="RATE_LIMITED"}', steady(11), rising(1)),
    "OcteliumBudgetWarning": case("octelium_budget_warnings_total", steady(1), steady(0)),
    "OcteliumNodeNotReady": case("octelium_ready", steady(0), briefly(5, 0, 1), IN_SERVICE),
    "OcteliumQuorumLost": case("octelium_quorum_lost", briefly(2), briefly(1), IN_SERVICE),
    "OcteliumCallersRefused": case(
        'octelium_refusals_total{code="OVERLOADED"}', rising(1), steady(9), {'octelium_refusals_total{code="DENIED"}': rising(9)}
    ),
    "OcteliumConnectionsRefused": case("octelium_connections_refused_total", rising(1), steady(9)),
    "OcteliumMemberSilent": case(SILENT, rising(60), briefly(1, 50), {MEMBER_MAINTENANCE: steady(0)}),
    "OcteliumSelfCheckFailed": case("octelium_self_check_failed", briefly(2), briefly(1)),
    "OcteliumFileDamaged": case("octelium_damaged_files_total", rising(1), steady(1)),
    "OcteliumLeaderFlapping": case(LEADER_CHANGES, rising(1), briefly(70), IN_SERVICE),
    "OcteliumCommitsSlow": slow("octelium_raft_commit_seconds"),
    "OcteliumDiskFull": case("octelium_disk_full", briefly(1), steady(0)),
    "OcteliumDiskStalled": case("octelium_disk_stall_seconds", briefly(2, 75), briefly(1, 6)),
    "OcteliumMemoryShort": case("octelium_memory_pressure", steady(1), briefly(10)),
    "OcteliumMemoryShedding": case("octelium_memory_shed_requests_total", rising(1), steady(9)),
    "OcteliumPoolNearlyFull": Case(
        pool("slot_queue", "refuse", steady(81)),
        pool("slot_queue", "refuse", briefly(4, 100, 79)) | pool("cache_bytes", "evict", steady(100)),
    ),
    "OcteliumPoolSaturated": Case(
        pool("notifier_outbox", "wait", steady(100)),
        pool("notifier_outbox", "wait", briefly(10, 100, 99)) | pool("slots", "wait", steady(100)),
    ),
    "OcteliumRestartsInsideNode": case("octelium_task_restarts_total", briefly(70), steady(1)),
    "OcteliumWorkersBusy": case("octelium_worker_busy_seconds_total", rising(54), rising(42)),
    "OcteliumCertificateExpiring": case("octelium_certificate_end_timestamp_seconds", steady(13 * DAY), steady(15 * DAY)),
    "OcteliumAcmeCertificateExpiring": case("octelium_acme_certificates_expiring", steady(1), steady(0)),
    "OcteliumRouteClosed": case("octelium_kubernetes_routes_closed", steady(1), briefly(5)),
    "OcteliumSealingKeyUnavailable": case('octelium_dependencies_failing{kind="sealing-key"}', steady(1), briefly(6)),
    "OcteliumDependencyFailing": case('octelium_dependencies_failing{kind="guard"}', steady(1), briefly(6)),
    "OcteliumBackupOverdue": case("octelium_backup_overdue", steady(1), briefly(3)),
    "OcteliumRecordsNotArchived": case("octelium_archive_failing_seconds", steady(4000), steady(600)),
    "OcteliumAcmeOrderFailing": case("octelium_acme_orders_failing", steady(1), briefly(50)),
    "OcteliumRootCredentialExpiring": case("octelium_root_credential_expiry_timestamp_seconds", steady(29 * DAY), steady(31 * DAY)),
    "OcteliumAccessLogLosing": case("octelium_access_log_lost_records_total", rising(1), steady(9)),
    "OcteliumTelemetryDropped": case(
        'octelium_exporter_items_total{octelium_result="queue_full"}',
        rising(1),
        steady(9),
        {'octelium_exporter_items_total{octelium_result="sent"}': rising(9)},
    ),
    "OcteliumSeriesOverflow": case('octelium_service_requests_total{otel_metric_overflow="true"}', rising(1), steady(9)),
}

PLANNED_WORK = {
    "a node is drained and removed": {"octelium_maintenance": steady(1), "octelium_ready": steady(0), "octelium_quorum_lost": briefly(60)},
    "a stop waits for a long stream": {"octelium_maintenance": briefly(15), "octelium_ready": briefly(16, 0, 1)},
    "a drained member is turned off": {SILENT: rising(60), MEMBER_MAINTENANCE: steady(1)},
    "a member reboots": {SILENT: briefly(4, 200), MEMBER_MAINTENANCE: briefly(4)},
    "a quick rolling restart": {LEADER_CHANGES: f"0 2 4 {steady(5)}"} | IN_SERVICE,
    "a slow rolling restart": {LEADER_CHANGES: f"0+1x20 {steady(20)}", "octelium_maintenance": "0 0 0 1 " * 5 + steady(0)},
}
