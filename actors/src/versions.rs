//! Digests of what a decision rests on. The access record has them, so that an explanation can tell what has changed since.

use std::sync::Arc;

use octelium_consensus::Stored;
use octelium_policy::{Policy, Value, digest};

use crate::{router::Route, sessions::SessionEntry, subject::Resource};

/// What each quarter of the number stands for, from the highest.
const PARTS: [&str; 4] = [
    "the rules",
    "the Service or its Namespace",
    "the User or its Groups",
    "the Session, or its Credential, provider or Device",
];

/// The four digests. Each route and each Session's entry makes its own once, as a change replaces them.
#[inline]
pub fn of(route: &Route, session: Option<&SessionEntry>) -> u128 {
    let [of_route, service, _] = *route.service.digests.get_or_init(|| {
        let resources = [Some(&route.service), route.namespace_subject.as_ref()].into_iter().flatten();
        [rules(&route.policies) ^ u32::from(route.needs_explicit_rules), versions(resources.map(Resource::stored)), 0]
    });
    let [of_caller, user, session] = session.map_or([0; 3], |entry| {
        *entry.session.digests.get_or_init(|| {
            let user = [entry.user.user.stored()].into_iter().chain(entry.user.groups.stored());
            let own = [Some(&entry.session), entry.device.as_ref().map(|device| &device.device)].into_iter().flatten();
            let rules = rules(&entry.user.policies).wrapping_add(rules(&entry.policies));
            let ends = [
                entry.credential.is_off.into(),
                entry.is_provider_off.into(),
                entry.credential.expires_unix.unwrap_or_default(),
            ];
            let scope = entry.credential.scope.as_deref().map(prost::Message::encode_to_vec).unwrap_or_default();
            let ends = digest([ends.map(i64::to_le_bytes).as_flattened(), &scope]);
            [
                rules,
                versions(user).wrapping_add(teams(&entry.user.team_names)),
                versions(own.map(Resource::stored)).wrapping_add(ends)
                    ^ entry.task.as_ref().map_or(0, |task| task.version),
            ]
        })
    });
    [of_route.wrapping_add(of_caller), service, user, session]
        .into_iter()
        .fold(0, |all, one| all << 32 | u128::from(one))
}

/// The parts in which two such numbers differ, in words.
pub fn differences(one: u128, other: u128) -> [Option<&'static str>; 4] {
    std::array::from_fn(|at| (((one ^ other) >> (96 - 32 * at)) as u32 != 0).then_some(PARTS[at]))
}

fn rules(policies: &[Arc<Policy>]) -> u32 {
    policies.iter().fold(0, |sum, policy| sum.wrapping_add(policy.digest()))
}

fn teams(names: &Value) -> u32 {
    match names {
        Value::List(list) if !list.is_empty() => digest([names.to_json().to_string().as_bytes()]),
        _ => 0,
    }
}

fn versions<'a>(resources: impl Iterator<Item = &'a Arc<Stored>>) -> u32 {
    digest(resources.map(|stored| stored.object.resource_version().as_bytes()))
}
