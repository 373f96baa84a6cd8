//! The limits of the replicated state and of the views. A cache has no row, because being full does it no harm.

use octelium_actors::{budgets::holder::dynamic_accounts_max, router::models::budget::end_user_accounts, stored};
use octelium_api::{capacity, control::Capacity, level::Level};
use octelium_consensus::MEMBERS_MAX;
use octelium_http::{memory::known_limit, occupancy::Occupancy};

use crate::{
    Inner,
    change::{memory::estimate, plan::growth::PERCENT_MAX},
    identity::{approvals, scim, tasks},
};

const MORE_MEMORY: &str = "Give all nodes more memory.";
const DELETE: &str = "Delete some, or give all nodes more memory.";
const FEWER_KEYS: &str = "Give all nodes more memory, or key the plugins by fewer values.";

pub(super) fn all(inner: &Inner) -> Vec<Capacity> {
    let state = &inner.store.state();
    let count = |name, [used, limit]: [usize; 2], remedy| capacity::count(name, used as u64, limit as u64, remedy);
    let bytes = |name, [used, limit]: [usize; 2], remedy| capacity::bytes(name, used as u64, limit as u64, remedy);
    let of_pool = |pool: Occupancy| [pool.used, pool.limit];

    let resources = known_limit().map(|memory| [estimate::state(state), memory / 100 * PERCENT_MAX]);
    let nodes = [inner.store.replica.known_members().len(), MEMBERS_MAX];
    let statistics = inner.hooks.statistics.as_ref().map(|statistics| statistics.capacity());
    // The last quarter of these is kept for callers who have few, so refusals begin before it.
    let unreserved = |[used, limit]: [usize; 2]| [used, limit / 4 * 3];
    let accounts = unreserved([state.budgets().dynamic_count(), dynamic_accounts_max()]);
    let counters = unreserved(of_pool(inner.store.views.limiter.counters().granted()));

    let [usage, usage_of_end_users] = state.usage_fullness().map(|month| [month.rows, month.limit]);
    let more_rows = match state.way_back_ended_by(Level::CAPACITY) {
        Some(_) => "Upgrade all nodes, and run `octeliumctl finish upgrade`.",
        None => "Raise `maxUsageRows` in the ClusterConfig.",
    };

    let mut all = Vec::from_iter(resources.map(|resources| bytes("Resources", resources, DELETE)));
    all.extend([
        count("Nodes", nodes, "Remove nodes that are gone, or run fewer and larger ones."),
        count("People of one directory", of_pool(scim::occupancy(state)), DELETE),
        count("Open tasks", of_pool(tasks::occupancy(state)), DELETE),
        bytes("Approvals", of_pool(approvals::occupancy(state)), "Decide those that wait, or shorten their life."),
        Capacity { note: "sums by caller and model".to_owned(), ..count("Usage rows", usage, more_rows) },
        count("Usage rows of end users", usage_of_end_users, more_rows),
        count("End users of one application", of_pool(end_user_accounts()), MORE_MEMORY),
        count("Accounts of plugins and end users", accounts, FEWER_KEYS),
        count("Counters of strict limits", counters, FEWER_KEYS),
        bytes("Records of files and batches", stored::capacity(state), DELETE),
        Capacity {
            note: "when each caller last used each right".to_owned(),
            ..count("Last uses", inner.last_uses.capacity(), MORE_MEMORY)
        },
    ]);
    all.extend(
        statistics.map(|rows| count("Services in statistics", rows, "Give all nodes more memory, up to 2 GiB.")),
    );
    all
}
