//! Estimates the memory of entries, with the values that rules and records may add to them later.

use std::sync::Arc;

use octelium_api::Kind;
use octelium_consensus::Stored;
use octelium_policy::{Origin, Policy};
use prost::Message;

use super::{SessionEntry, UserEntry};

/// How many times its stored size a resource takes when it is decoded, and as a value of `ctx`.
const DECODED_FACTOR: usize = 2;
const VALUE_FACTOR: usize = 5;
const POLICY_BYTES: usize = 2 << 10;
/// A key's own rate limit, with its texts.
const KEY_LIMIT_BYTES: usize = 1 << 10;
/// A task's link, limit and layers of `ctx.session`.
const TASK_BYTES: usize = 3 << 10;

impl UserEntry {
    pub(super) fn footprint(&self) -> usize {
        let groups: usize = self.groups.stored().iter().map(|group| group.object.encoded_len()).sum();
        size_of::<Self>() + of_resource(self.user.stored()) + VALUE_FACTOR * groups + of_policies(&self.policies)
    }
}

impl SessionEntry {
    /// The bytes that it takes besides its User and its stored ancestors.
    pub fn footprint(&self) -> usize {
        let device = self.device.as_ref().map_or(0, |entry| of_resource(entry.device.stored()));
        let rest = match self.tasks().last() {
            Some(own) => {
                let token = self.root().bearer.as_ref().map_or(0, |_| self.root().footprint());
                let voice = self.voice_session().map_or(0, str::len);
                TASK_BYTES + (DECODED_FACTOR + VALUE_FACTOR) * own.grant.encoded_len() + token + voice
            }
            None => {
                let scope = self.credential.scope.as_ref().map_or(0, |scope| scope.encoded_len());
                let claims = self.bearer.as_ref().map_or(0, |bearer| bearer.claims_bytes);
                let limit = self.credential.rate_limit.as_ref().map_or(0, |_| KEY_LIMIT_BYTES);
                let values = VALUE_FACTOR * (scope + claims);
                of_resource(self.session.stored()) + of_policies(&self.policies) + values + limit
            }
        };
        size_of::<Self>() + device + rest
    }
}

fn of_resource(stored: &Stored) -> usize {
    size_of::<Stored>() + (DECODED_FACTOR + VALUE_FACTOR) * stored.object.encoded_len()
}

fn of_policies(policies: &[Arc<Policy>]) -> usize {
    let own = policies.iter().filter(|policy| match &**policy.origin() {
        Origin::Named(_) => false,
        Origin::Inline { owner, .. } => ![Kind::Group, Kind::Namespace].map(Kind::name).contains(&&*owner.kind),
        Origin::BuiltIn(_) => true,
    });
    size_of_val(policies) + POLICY_BYTES * own.count()
}
