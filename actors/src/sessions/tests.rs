//! The cache against compiling afresh. `SESSION_SEEDS` sets the number of random histories.

mod world;

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    thread,
};

use octelium_api::{Kind, Object};
use octelium_consensus::State;
use octelium_policy::Origin;

use self::world::{SESSIONS, World, jwt, uid, uncached};
use super::{SessionEntry, Sessions, UserEntry, publisher::Publisher, table};
use crate::policies::PolicyCache;

fn start(state: &State, bytes_max: usize) -> (Arc<Sessions>, Publisher) {
    let view = Arc::new(Sessions::new(bytes_max));
    (view.clone(), Publisher::new(view, Arc::default(), state))
}

fn number(name: &str) -> u128 {
    uid(Kind::Session, name).as_u128()
}

/// All that decisions and records read of it. The patterns have no `..`, so that a new field is compared too: what it reads of the
/// state must change in `world`, and be one of the entry's dependencies.
fn describe(entry: &SessionEntry) -> String {
    let SessionEntry {
        uid,
        reference,
        user,
        principal,
        state,
        kind,
        expires_unix,
        is_locked,
        authenticator_action,
        scopes,
        tokens,
        credential,
        is_provider_off,
        device,
        task,
        session,
        policies,
        reads,
        // These follow from the Session, or tell of the entry's own past.
        key: _,
        last_use: _,
        connection: _,
        bearer: _,
        index: _,
        was_hit: _,
    } = entry;
    let UserEntry {
        user,
        teams,
        groups,
        standing,
        team_names,
        belongs_to_team,
        policies: of_user,
        // These follow from the User, except that `assert_current` checks the sizes.
        reference: _,
        uid_number: _,
        kind: _,
        ledger_uid: _,
        account_key: _,
        group_sizes: _,
        is_cached: _,
    } = &**user;

    let policies = policies.iter().chain(of_user).map(|policy| {
        let owner = match &**policy.origin() {
            Origin::Named(owner) | Origin::Inline { owner, .. } => &owner.uid,
            Origin::BuiltIn(reason) => reason,
        };
        (owner, policy.digest(), policy.team(), policy.is_grant())
    });
    let device = device.as_ref().map(|it| it.device.stored());
    let own = [session.stored(), user.stored()].into_iter().chain(device);
    let versions = own.chain(groups.stored()).chain(&**teams).map(|it| it.object.resource_version());

    let gates = (state, kind, is_locked, is_provider_off, authenticator_action, expires_unix, scopes, tokens);
    let principal = (principal.standing(), &principal.makers, credential, standing, team_names, belongs_to_team);
    let task = task.as_ref().map(|task| (task.version, task.has_actor_left));
    let read = (Vec::from_iter(policies), Vec::from_iter(versions), reads);
    format!("{uid} {} {read:?} {gates:?} {principal:?} {task:?}", reference.name)
}

fn assert_current(view: &Sessions, state: &State, policies: &Arc<PolicyCache>, name: &str, at: &str) {
    let cached = view.get(number(name));
    let fresh = table::entry(state, policies.clone(), &uid(Kind::Session, name).to_string());
    assert_eq!(cached.as_deref().map(describe), fresh.as_deref().map(describe), "{name} at {at}");

    let Some(entry) = cached else { return };
    for (group, size) in entry.user.group_names().zip(&entry.user.group_sizes) {
        let members = state.list(Kind::User).filter(|user| match &table::as_seen(state, user).object {
            Object::User(user) => user.spec.as_ref().unwrap().groups.iter().any(|own| own == group),
            _ => false,
        });
        assert_eq!(size.load(Relaxed), members.count(), "{group} at {at}");
    }
}

#[test]
fn the_cache_equals_compiling_afresh_in_random_histories() {
    for seed in 0..std::env::var("SESSION_SEEDS").map_or(3, |count| count.parse().unwrap()) {
        let mut world = World::new(seed);
        let (view, mut publisher) = start(&world.state, [usize::MAX, 64 << 10, 0][seed as usize % 3]);
        let policies = Arc::default();
        // As requests in flight hold them.
        let mut held = [None, None];
        for step in 0..250 {
            let at = format!("step {step} of seed {seed}");
            let earlier = view.issuers.load_full();
            let bearer = jwt(&earlier);
            for _ in 0..=world.below(2) {
                world.change();
            }
            publisher.follow(&world.state);

            for name in SESSIONS {
                match world.below(5) {
                    // A miss that began before the change.
                    0 => drop(earlier.table.session(&earlier, number(name))),
                    1 => held[step % 2] = view.get(number(name)),
                    _ => assert_current(&view, &world.state, &policies, name, &at),
                }
            }
            for serving in view.connections().serving("wiki").into_iter().flat_map(|all| all.iter()) {
                assert!(view.cached(serving.session.uid).is_some_and(|it| Arc::ptr_eq(&it, &serving.session)), "{at}");
            }
            if let Some(known) =
                bearer.filter(|it| earlier.index == view.issuers().index || view.issuers().is_current(it))
            {
                let mut fresh = uncached(&world.state);
                fresh.table.policies = policies.clone();
                assert_eq!(Some(describe(&known)), jwt(&fresh).as_deref().map(describe), "{at}");
            }
        }
        drop(held);
    }
}

#[test]
fn misses_on_other_threads_leave_nothing_stale() {
    let mut world = World::new(100);
    let (view, mut publisher) = start(&world.state, 96 << 10);
    let policies = Arc::default();
    thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for step in 0..60 {
                world.change();
                publisher.follow(&world.state);
                SESSIONS
                    .iter()
                    .for_each(|name| assert_current(&view, &world.state, &policies, name, &step.to_string()));
            }
        });
        while !writer.is_finished() {
            SESSIONS.iter().rev().for_each(|name| drop(view.get(number(name))));
            thread::yield_now();
        }
    });
}

#[test]
fn only_what_is_used_takes_memory_and_what_is_held_stays_until_it_changes() {
    let is_complete = |world: &World| {
        let (view, _) = start(&world.state, 0);
        view.connections().iter().count() == 0 && SESSIONS.iter().all(|name| view.get(number(name)).is_some())
    };
    let mut world = (0..200).map(World::new).find(is_complete).unwrap();
    let (view, mut publisher) = start(&world.state, 0);
    assert!(view.get(1).is_none());
    assert_eq!(view.occupancy().used, 0);

    let task = view.get(number("t3")).unwrap();
    for name in ["s0", "s1", "s2"] {
        view.get(number(name)).unwrap();
    }
    assert!(view.cached(number("s0")).is_none());

    world.put(Kind::Session, "s0");
    publisher.follow(&world.state);
    assert!(Arc::ptr_eq(&task, &view.cached(task.uid).unwrap()));

    world.delete(Kind::Session, "s3");
    publisher.follow(&world.state);
    assert!(view.get(task.uid).is_none());
}
