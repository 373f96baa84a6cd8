//! Every kind of record that the state holds beside resources. The control plane writes no key that isn't listed here.
//!
//! A name that ends in `/` is a prefix. Names are stored, so they never change.

use octelium_api::level::Level;

/// What a record outlasts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Backups hold it.
    Backup,
    /// It stays in this cluster.
    Cluster,
    /// It belongs to the present members, so `recover` forgets it too.
    Members,
}

/// One kind of record.
#[derive(Debug)]
pub struct Entry {
    /// Its name or prefix.
    pub name: &'static str,
    /// What it outlasts.
    pub scope: Scope,
    /// `None` for what 0.3.0 had.
    pub added: Option<Added>,
}

/// What a new kind of record must state.
#[derive(Debug)]
pub struct Added {
    /// Writing it requires this level. An older node would neither expire it nor know whether backups hold it.
    pub level: Level,
    /// What limits the number and size of such records.
    pub bound: &'static str,
    /// When they are deleted, and by whom.
    pub expiry: &'static str,
}

macro_rules! keyspace {
    (@added) => { None };
    (@added $added:expr) => { Some($added) };
    ($($(#[$doc:meta])+ $constant:ident = $name:literal, $scope:ident $(, $added:expr)?;)*) => {
        $($(#[$doc])+ pub const $constant: &str = $name;)*

        /// All rows.
        pub const ENTRIES: &[Entry] = &[$(Entry { name: $name, scope: Scope::$scope, added: keyspace!(@added $($added)?) }),*];
    };
}

// A new row has the form `NAME = "prefix/", Cluster, Added { level, bound, expiry };`.
keyspace! {
    /// Keys that sign tokens, by their IDs. Backups leave out one that a rotation has only announced.
    TOKEN_KEYS = "token-mac/", Backup;
    /// The key of the callers' CA.
    CA_KEY = "ca/key", Backup;
    /// Its certificate.
    CA_CERTIFICATE = "ca/certificate", Backup;
    /// Its predecessors, while callers may still trust only those.
    FORMER_CAS = "ca/former/", Backup;
    /// Marks of the CAs that a restore must not bring back.
    REPLACED_CAS = "replaced-ca/", Backup;
    /// Accounts at ACME's CAs.
    ACME_ACCOUNTS = "acme-account/", Backup;
    /// The groups of SCIM directories.
    SCIM_GROUPS = "scim/group/", Backup;
    /// Their index by name.
    SCIM_NAMES = "scim/name/", Backup;
    /// The keys of owned IDs.
    OWNER_KEYS = "owner-key/", Backup, Added {
        level: Level::OWNERS,
        bound: "one of 32 bytes, and one for each cluster whose backup was restored",
        expiry: "by a rotation after a theft",
    };
    /// The keys with which the digests of imported API keys are hashed again.
    PEPPERS = "pepper/", Backup, Added {
        level: Level::IMPORTS,
        bound: "one of 32 bytes, and one for each cluster whose backup was restored",
        expiry: "never, since no imported key could be recognized without it",
    };
    /// Marks of the API keys that were imported, by the IDs of their tokens.
    IMPORTED_KEYS = "imported-key/", Backup, Added {
        level: Level::IMPORTS,
        bound: "an empty one for each key that an administrator has imported",
        expiry: "never: a key that has ended must reach no upstream, and not come back with the next import",
    };
    /// The clients that the gateway has registered for `userToken`, by a digest of their issuer.
    REGISTRATIONS = "connection/client/", Backup, Added {
        level: Level::TASKS,
        bound: "at most one, of 48 KiB, for each upstream with `userToken`",
        expiry: "by the leader, once no Service has any of its upstreams, or by `delete connections`",
    };
    /// The table of models that an operator has loaded.
    PRICES = "prices", Backup, Added { level: Level::CATALOG, bound: "one, of 5 MiB", expiry: "by `reset prices`" };
    /// Files and batches at providers, by their owners, and each owner's tables of marks and costs in the same form.
    STORED = "stored-object/", Backup, Added {
        level: Level::OWNERS,
        bound: "2 MiB for each User, and 64 to 512 MiB in all, by memory; also 640 KiB of tables for each User",
        expiry: "by the leader: with the file, 30 days after a batch began, or within 7 days of its User or Service",
    };

    /// Batches that aren't charged yet. A restored one might be charged twice.
    PENDING_BATCHES = "pending-batch/", Cluster, Added {
        level: Level::OWNERS,
        bound: "2 MiB for each User, and 64 to 512 MiB in all, by memory",
        expiry: "by the leader: when the batch ends, or after twice its completion window",
    };
    /// Requests that wait for a person's approval, or have had it. A restored one might be used twice.
    APPROVALS = "approval/", Cluster, Added {
        level: Level::APPROVALS,
        bound: "20 open ones and 2 MiB for each User, 8 MiB for each team, and 64 MiB in all",
        expiry: "by the sweeper, or by the User's next one, within 48 hours",
    };
    /// What each Notifier has been told, and its outbox.
    NOTIFIERS = "notifier/", Cluster, Added {
        level: Level::NOTIFIERS,
        bound: "for each Notifier 200 messages, and of each type of event 8 MiB, or 512 KiB for one of a team's 8",
        expiry: "by the leader: when the message is delivered, the event is over, or the Notifier is deleted",
    };
    /// Erasures of a User's prompts and conversations. They hold indexes of this cluster's log.
    ERASURES = "erasure/", Cluster, Added {
        level: Level::ARCHIVE,
        bound: "two of 100 bytes for each User, and 20,000 in all",
        expiry: "by a later erasure that needs the room, once every member has carried them out",
    };
    /// The last scheduled backup, and why the last attempt failed.
    ARCHIVE = "archive", Cluster, Added { level: Level::ARCHIVE, bound: "one, of 5 KiB", expiry: "replaced by the next" };
    /// The key and the digest of each node's chain of record files. `recover` keeps them, since its node keeps its files.
    RECORD_CHAINS = "record-chain/", Cluster, Added {
        level: Level::SELF_CHECKS,
        bound: "one of 68 bytes for each node",
        expiry: "by the next node that renews its own, once that node is no member",
    };
    /// The table of models before the last load, and how the last daily load went.
    PRICE_LOADS = "price-load/", Cluster, Added {
        level: Level::ESTIMATES,
        bound: "one of 5 MiB, and one of 2 KiB",
        expiry: "each is replaced by the next",
    };
    /// Keys by which concurrent SCIM changes conflict.
    SCIM_TURNS = "scim/turn/", Cluster;
    /// Responses to changes, by request ID.
    ANSWERS = "answer/", Cluster;
    /// Revisions, marks of those that no collector has yet, and for each resource up to 40 KiB on who wrote its fields.
    HISTORY = "history/", Cluster;
    /// Failures of ACME's CA as a whole.
    ACME_CA = "acme/ca", Cluster;
    /// The progress of orders.
    ACME_ORDERS = "acme/order/", Cluster;
    /// When a restore last brought token keys.
    TOKEN_KEYS_IMPORTED = "token-mixed-at", Cluster;
    /// The key for digests of managed containers.
    CONTAINER_DIGEST = "container-digest", Cluster;
    /// People's log-ins at identity providers.
    PROVIDER_LOGINS = "login/provider/", Cluster;
    /// Claims on rounds of their rechecks.
    RECHECKS = "login/recheck/", Cluster;
    /// Requests to recheck a log-in at once, because an exchange needs new tokens of it.
    URGENT_RECHECKS = "login/urgent/", Cluster, Added {
        level: Level::TASKS,
        bound: "an empty one for each log-in",
        expiry: "by the leader's next round, or by the sweeper after its log-in",
    };
    /// Pending device codes.
    DEVICE_CODES = "login/device/", Cluster;
    /// States and challenges that were used.
    SPENT = "login/spent/", Cluster;
    /// People's tokens for upstreams.
    CONNECTIONS = "connection/live/", Cluster;
    /// Such tokens that wait to be revoked.
    ENDED_CONNECTIONS = "connection/ended/", Cluster;

    /// The cluster's UUID.
    CLUSTER_ID = "nodes/cluster-id", Members;
    /// The key of the nodes' CA.
    NODES_CA_KEY = "nodes/ca-key", Members;
    /// Its certificate.
    NODES_CA_CERTIFICATE = "nodes/ca-certificate", Members;
    /// The second CA that nodes trust during a rotation.
    NODES_CA_OTHER = "nodes/ca-other", Members;
    /// Unused join tokens.
    JOIN_TOKENS = "join/", Members;
    /// Marks of drained nodes.
    DRAINED = "drained/", Members;
    /// Marks of nodes that are about to stop.
    STOPPING = "nodes/stopping/", Members;
    /// The part of every `maxConcurrent` that each node may grant without a leader.
    SLOT_PARTS = "nodes/slots/", Members, Added {
        level: Level::MEMBERS,
        bound: "one of 30 bytes for each node",
        expiry: "by its node when that stops or is drained, or by any other soon after that node's `viewAgeMax`",
    };
    /// Which pod runs which node.
    PODS = "nodes/pod/", Members;
    /// Each node's ACME settings.
    ACME_SETTINGS = "nodes/acme/", Members;
    /// The keys of gossip.
    GOSSIP_KEYS = "nodes/gossip/", Members;
    /// The counted time.
    TIME = "nodes/time", Members;
    /// The only sealing key that writes may use.
    SEALED_BY = "nodes/sealed-by", Members;
    /// The last rotation.
    ROTATION = "nodes/rotation/record", Members;
    /// Taken by the rotation that starts.
    ROTATION_FREE = "nodes/rotation/free", Members;
    /// Taken by each of its steps.
    ROTATION_TURNS = "nodes/rotation/turn/", Members;
    /// Keys that it hasn't put to use yet.
    ROTATION_NEXT = "nodes/rotation/next/", Members;
    /// Marks a rotation that is ending what stolen keys vouch for.
    ROTATION_CLOSED = "nodes/rotation/closed", Members;
    /// The log index up to which it does so.
    SHUT_OUT = "nodes/shut-out/", Members;
}

/// The row of the key with this name.
pub fn find(name: &str) -> Option<&'static Entry> {
    ENTRIES
        .iter()
        .find(|entry| if entry.name.ends_with('/') { name.starts_with(entry.name) } else { name == entry.name })
}

/// Whether the key with this name is listed with this scope.
pub fn has_scope(name: &str, scope: Scope) -> bool {
    find(name).is_some_and(|entry| entry.scope == scope)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_key_belongs_to_two_rows() {
        for prefix in ENTRIES.iter().map(|entry| entry.name) {
            assert_eq!(ENTRIES.iter().filter(|entry| entry.name.starts_with(prefix)).count(), 1, "{prefix}");
        }
        assert!(has_scope("join/1", Scope::Members) && has_scope("ca/key", Scope::Backup));
        assert!(find("ca/key2").is_none() && find("nodes/other").is_none());
    }

    #[test]
    fn new_records_state_their_level_bound_and_expiry() {
        assert_eq!(ENTRIES.iter().filter(|entry| entry.added.is_none()).count(), 39, "a new row needs `Added`");
        for Added { level, bound, expiry } in ENTRIES.iter().filter_map(|entry| entry.added.as_ref()) {
            assert!((Level::RECORDED..=Level::CURRENT).contains(level) && !bound.is_empty() && !expiry.is_empty());
        }
    }
}
