//! The portal's way to a person's own views. Its pages need no Policy, so only the cluster's setting closes them.

use std::sync::Arc;

use octelium_actors::{login::has_own_views, sessions::SessionEntry};
use octelium_api::control::{ReadAccessLogRequest, ReadAccessLogResponse};
use tonic::Status;

use super::Logins;
use crate::{
    change::{rejection::Rejection, rights::Own},
    reports::access_log::{self, Reader},
};

impl Logins {
    /// Whether people see their own usage, calls and limits.
    pub fn has_own_views(&self) -> bool {
        has_own_views(&self.0.store.state())
    }

    /// What is the Session's own. The error is PERMISSION_DENIED, and says why nothing is.
    pub fn own(&self, session: &Arc<SessionEntry>) -> Result<Own, Status> {
        Ok(Own::in_portal(&self.0.store.state(), session).map_err(Rejection::from)?)
    }

    /// `ReadAccessLog` for the Session's own calls.
    pub async fn calls(
        &self,
        of: &Arc<SessionEntry>,
        request: ReadAccessLogRequest,
    ) -> Result<ReadAccessLogResponse, Status> {
        Ok(access_log::search(&self.0, &Reader::own(&self.own(of)?), request).await?)
    }
}
