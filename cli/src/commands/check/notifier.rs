//! `check notifier`: has a node send a test message.

use anyhow::bail;
use octelium_api::{Kind, control::CheckNotifierRequest};

use crate::{
    names,
    output::{self, plain},
    session::Cluster,
};

/// # Errors
/// If the receiver doesn't accept the message, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, name: &str) -> anyhow::Result<()> {
    let request = CheckNotifierRequest { name: name.to_owned() };
    let checked = cluster.control_patiently(async |control| control.check_notifier(request.clone()).await);
    let checked = match checked.await {
        Ok(checked) => checked,
        Err(error) => return Err(Box::pin(names::with_hint(cluster, Kind::Notifier, name, error)).await),
    };
    if !checked.warning.is_empty() {
        output::warning(&plain(&checked.warning));
    }
    if !checked.problem.is_empty() {
        bail!("the test message wasn't delivered: {}", plain(&checked.problem));
    }
    let (id, status) = (plain(&checked.message_id), checked.status_code);
    Ok(output::result(&format!("The receiver accepted the test message {id} with status {status}.\n"))?)
}
