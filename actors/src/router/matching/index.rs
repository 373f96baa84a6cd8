//! Files the matches of all routes. The routes of one host name at one listener are a *group*, and the matches of a group whose paths
//! are the same but for case and a last slash are a *bucket*. A change copies only the groups and buckets that it touches.

use std::{
    cmp::{Ordering, Reverse},
    collections::BTreeSet,
    hash::{BuildHasher, Hasher},
    ops::Deref,
    sync::Arc,
};

use hashbrown::DefaultHashBuilder;

use super::shards::Shards;
use crate::router::{
    Access, Route,
    listeners::{key, listener_id},
    routing::{Match, Routing},
};

/// See the module.
#[derive(Clone, Default)]
pub struct Index {
    groups: Shards<Arc<Group>>,
    buckets: Shards<Bucket>,
    hasher: DefaultHashBuilder,
    /// The [`Group::id`] that was given last.
    last_id: u64,
    protected_added: u64,
}

/// A Service that has a `route`.
#[derive(Clone)]
pub(super) struct Member(pub Arc<Route>);

impl Deref for Member {
    type Target = Routing;

    #[inline]
    fn deref(&self) -> &Routing {
        self.0.routing.as_ref().expect("only routes become members")
    }
}

impl Member {
    /// The oldest first.
    fn age(&self) -> ((i64, i32), &str, &str) {
        (self.created, &self.object, &self.0.reference.name)
    }
}

#[derive(Clone, Default)]
pub(super) struct Group {
    listener: u64,
    /// The key of its host name.
    pub host: Box<str>,
    /// What its buckets are filed under. Those of default backends have the next number.
    id: u64,
    /// No key of its buckets is longer.
    pub key_bytes_max: usize,
    /// The matches that are in no bucket, in their order.
    pub regexes: Vec<Entry>,
    /// The oldest first.
    pub members: Vec<Member>,
    /// Those that ask for a Session, by owner and then by age.
    pub with_sessions: Vec<Member>,
}

#[derive(Clone)]
struct Bucket {
    group: u64,
    /// In their order, and never empty.
    entries: Arc<[Entry]>,
}

impl Bucket {
    #[inline]
    fn is(&self, group: u64, key: &str) -> bool {
        let own = || self.entries.first()?.matcher().key();
        self.group == group && own().is_some_and(|own| own.eq_ignore_ascii_case(key))
    }
}

/// One match of one route.
#[derive(Clone)]
pub(super) struct Entry {
    pub member: Member,
    position: usize,
}

impl Entry {
    #[inline]
    pub fn matcher(&self) -> &Match {
        &self.member.matches[self.position]
    }

    /// The standard's order: the lesser one wins.
    pub fn order(&self, other: &Self) -> Ordering {
        self.rank().cmp(&other.rank())
    }

    fn rank(&self) -> impl Ord {
        let (matcher, (created, object, service)) = (self.matcher(), self.member.age());
        (Reverse(matcher.precedence()), created, object, self.member.rules[matcher.rule].index, service, self.position)
    }
}

fn insert<T>(sorted: &mut Vec<T>, new: T, is_before: impl Fn(&T, &T) -> bool) {
    sorted.insert(sorted.partition_point(|known| is_before(known, &new)), new);
}

/// The listeners of a route, each with the key of each of its host names.
fn places(route: &Route) -> BTreeSet<(u64, &str)> {
    let mut places = BTreeSet::new();
    let Some(written) = octelium_api::route::of(&route.service.stored().object) else { return places };
    for parent in &written.parents {
        for listener in parent.listeners.iter().map(|name| listener_id(&parent.service, name)) {
            places.extend(written.hostnames.iter().map(|hostname| (listener, key(hostname))));
            places.extend(written.hostnames.is_empty().then_some((listener, "")));
        }
    }
    places
}

impl Index {
    /// How often a route was added that isn't open to all. Such a one may stand before a request that is under way.
    pub fn protected_added(&self) -> u64 {
        self.protected_added
    }

    #[inline]
    pub(super) fn group(&self, listener: u64, host: &str) -> Option<&Group> {
        let is_it = |group: &Arc<Group>| group.listener == listener && *group.host == *host;
        self.groups.find(self.hasher.hash_one((listener, host)), is_it).map(|group| &**group)
    }

    #[inline]
    pub(super) fn bucket(&self, group: &Group, is_default: bool, key: &str) -> &[Entry] {
        let id = group.id + u64::from(is_default);
        match self.buckets.find(self.hash(id, key), |bucket| bucket.is(id, key)) {
            Some(bucket) => &bucket.entries,
            None => &[],
        }
    }

    /// Ignores case.
    #[inline]
    fn hash(&self, group: u64, key: &str) -> u64 {
        let (mut hasher, mut buffer) = (self.hasher.build_hasher(), [0; 64]);
        hasher.write_u64(group);
        for chunk in key.as_bytes().chunks(buffer.len()) {
            let lower = &mut buffer[..chunk.len()];
            lower.copy_from_slice(chunk);
            lower.make_ascii_lowercase();
            hasher.write(lower);
        }
        hasher.finish()
    }

    pub(in crate::router) fn add(&mut self, route: &Arc<Route>) {
        let Some(member) = route.routing.is_some().then(|| Member(route.clone())) else { return };
        self.protected_added += u64::from(super::is_protected(route));
        for (listener, host) in places(route) {
            self.change_group(listener, host, |index, group| {
                insert(&mut group.members, member.clone(), |known, new| known.age() < new.age());
                if route.access == Access::Session {
                    let is_before =
                        |known: &Member, new: &Member| (&known.owner, known.age()) < (&new.owner, new.age());
                    insert(&mut group.with_sessions, member.clone(), is_before);
                }
                for (position, matcher) in member.matches.iter().enumerate() {
                    let entry = Entry { member: member.clone(), position };
                    let add = |entries: &mut Vec<Entry>| insert(entries, entry, |known, new| known.order(new).is_lt());
                    group.key_bytes_max = group.key_bytes_max.max(matcher.key().map_or(0, str::len));
                    match matcher.key() {
                        Some(key) => index.change_bucket(group.id + u64::from(member.is_default), key, add),
                        None => add(&mut group.regexes),
                    }
                }
            });
        }
    }

    pub(in crate::router) fn remove(&mut self, route: &Arc<Route>) {
        let Some(routing) = &route.routing else { return };
        let stays = |member: &Member| !Arc::ptr_eq(&member.0, route);
        for (listener, host) in places(route) {
            self.change_group(listener, host, |index, group| {
                group.members.retain(stays);
                group.with_sessions.retain(stays);
                group.regexes.retain(|entry| stays(&entry.member));
                for key in routing.matches.iter().filter_map(Match::key) {
                    let id = group.id + u64::from(routing.is_default);
                    index.change_bucket(id, key, |entries| entries.retain(|entry| stays(&entry.member)));
                }
            });
        }
    }

    fn change_group(&mut self, listener: u64, host: &str, change: impl FnOnce(&mut Self, &mut Group)) {
        let (hash, mut taken) = (self.hasher.hash_one((listener, host)), None);
        let is_it = |group: &Arc<Group>| group.listener == listener && *group.host == *host;
        self.groups.update(hash, is_it, |old| std::mem::replace(&mut taken, old));
        let mut group = taken.unwrap_or_else(|| {
            self.last_id += 2;
            Arc::new(Group { listener, host: host.into(), id: self.last_id, ..Group::default() })
        });
        change(self, Arc::make_mut(&mut group));
        self.groups.update(hash, is_it, |_| Some(group).filter(|group| !group.members.is_empty()));
    }

    fn change_bucket(&mut self, group: u64, key: &str, change: impl FnOnce(&mut Vec<Entry>)) {
        let (hash, is_it) = (self.hash(group, key), |bucket: &Bucket| bucket.is(group, key));
        self.buckets.update(hash, is_it, |old| {
            let mut entries = old.map(|bucket| bucket.entries.to_vec()).unwrap_or_default();
            change(&mut entries);
            (!entries.is_empty()).then(|| Bucket { group, entries: entries.into() })
        });
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty() && self.buckets.is_empty()
    }
}
