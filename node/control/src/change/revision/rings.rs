//! Where revisions are kept. Each class of authors has a *ring* of its own, so that none can push out those of another.
//!
//! A revision's key is `history/RING/POSITION`. Its *position* is the log index that its node had applied, and its id. A
//! change that builds on another is planned after it, so positions order them without a counter, for which nodes would compete.

use octelium_api::control::{Revision, revision::Source};
use octelium_consensus::{SealingKey, State, Write};
use octelium_tokens::seal;
use prost::Message;
use uuid::Uuid;

/// With a position, it marks a revision that no collector has taken yet.
const UNSENT_PREFIX: &str = "history/unsent/";
/// Marks that such a revision had to make room. It sorts before all positions.
pub const GAP: &str = "history/unsent/-";
/// Of each ring. Changes at several nodes at once exceed this by one each, until the next change.
const REVISIONS_MAX: usize = 1_000;

struct Ring {
    prefix: &'static str,
    bytes_max: usize,
}

const ADMINISTRATORS: Ring = Ring { prefix: "history/api/", bytes_max: 16 << 20 };
const KUBERNETES: Ring = Ring { prefix: "history/kubernetes/", bytes_max: 8 << 20 };
const DIRECTORIES: Ring = Ring { prefix: "history/scim/", bytes_max: 2 << 20 };
const PEOPLE: Ring = Ring { prefix: "history/people/", bytes_max: 2 << 20 };
const RINGS: [Ring; 4] = [ADMINISTRATORS, KUBERNETES, DIRECTORIES, PEOPLE];

/// A revision that isn't opened yet.
#[derive(Clone, Copy)]
pub struct Kept<'s> {
    pub position: &'s str,
    name: &'s str,
    sealed: &'s [u8],
}

impl Kept<'_> {
    pub fn id(&self) -> &str {
        self.position.rsplit('-').next().unwrap_or_default()
    }

    /// `None` if it is damaged.
    pub fn open(&self, sealing: &SealingKey) -> Option<Revision> {
        open(sealing, self.name, self.sealed)
    }
}

impl Ring {
    fn of(source: Source) -> Self {
        match source {
            Source::Api | Source::Rescue | Source::Unset => ADMINISTRATORS,
            Source::Kubernetes => KUBERNETES,
            Source::Scim => DIRECTORIES,
            Source::SelfService => PEOPLE,
        }
    }

    /// The oldest first.
    fn list<'s>(&self, state: &'s State) -> impl Iterator<Item = Kept<'s>> + use<'s> {
        let prefix = self.prefix;
        state.keys_with(prefix).map(move |(name, sealed)| Kept { position: &name[prefix.len()..], name, sealed })
    }
}

fn open(sealing: &SealingKey, name: &str, sealed: &[u8]) -> Option<Revision> {
    Revision::decode(seal::open_key(sealing, name, sealed)?.as_slice()).ok()
}

fn all(state: &State) -> impl Iterator<Item = Kept<'_>> {
    RINGS.into_iter().flat_map(move |ring| ring.list(state))
}

pub fn newest_first(state: &State) -> Vec<Kept<'_>> {
    let mut all: Vec<_> = all(state).collect();
    all.sort_by(|one, other| other.position.cmp(one.position));
    all
}

pub fn find<'s>(state: &'s State, id: &str) -> Option<Kept<'s>> {
    all(state).find(|kept| kept.id() == id)
}

/// The marks of the revisions that no collector has taken yet, the oldest first.
pub fn unsent(state: &State) -> impl Iterator<Item = &str> {
    state.key_names(UNSENT_PREFIX)
}

pub fn open_marked(state: &State, sealing: &SealingKey, mark: &str) -> Option<Revision> {
    let position = mark.strip_prefix(UNSENT_PREFIX)?;
    let mut names = RINGS.into_iter().map(|ring| format!("{}{position}", ring.prefix));
    names.find_map(|name| open(sealing, &name, state.key(&name)?))
}

/// Gives the revision an id. Returns the writes that keep it, and that make room for it.
pub fn keep(state: &State, sealing: &SealingKey, revision: &mut Revision) -> Vec<Write> {
    revision.id = loop {
        let id = format!("{:08x}", Uuid::new_v4().as_fields().0);
        if !all(state).any(|kept| kept.position.ends_with(&id)) {
            break id;
        }
    };
    let (ring, position) = (Ring::of(revision.source()), format!("{:016x}-{}", state.index(), revision.id));
    let (name, mark) = (format!("{}{position}", ring.prefix), format!("{UNSENT_PREFIX}{position}"));
    let sealed = seal::seal_key(sealing, &name, &revision.encode_to_vec());
    let (mut count, mut bytes) =
        ring.list(state).fold((1, sealed.len()), |(count, bytes), kept| (count + 1, bytes + kept.sealed.len()));
    // A backup of release 0.2.0 opens every key, so a mark is sealed too.
    let put_mark = |name: String| Write::PutKey { sealed: seal::seal_key(sealing, &name, b""), name };
    let (mut writes, mut leaves_gap) = (vec![Write::PutKey { name, sealed }, put_mark(mark)], false);
    for oldest in ring.list(state) {
        if count <= REVISIONS_MAX && bytes <= ring.bytes_max {
            break;
        }
        (count, bytes) = (count - 1, bytes - oldest.sealed.len());
        let names = [oldest.name.to_owned(), format!("{UNSENT_PREFIX}{}", oldest.position)];
        leaves_gap |= state.key(&names[1]).is_some();
        writes.extend(names.map(|name| Write::DeleteKey { name }));
    }
    if leaves_gap && state.key(GAP).is_none() {
        writes.push(put_mark(GAP.to_owned()));
    }
    writes
}

#[cfg(test)]
mod tests {
    use octelium_consensus::{Command, state};

    use super::*;

    fn add(state: &mut State, sealing: &SealingKey, source: Source, bytes: usize) -> String {
        let mut revision = Revision { source: source.into(), author: "x".repeat(bytes), ..Revision::default() };
        let command = Command::new(0, keep(state, sealing, &mut revision));
        let index = state.index() + 1;
        state::apply(state, index, &command);
        revision.id
    }

    #[test]
    fn a_ring_is_bounded_and_takes_nothing_from_the_others() {
        let (mut state, sealing) = (State::default(), SealingKey::generate());
        let administrators = add(&mut state, &sealing, Source::Api, 1);
        let first = add(&mut state, &sealing, Source::SelfService, 1);
        let later: Vec<_> = (0..REVISIONS_MAX).map(|_| add(&mut state, &sealing, Source::SelfService, 1)).collect();
        assert!(find(&state, &first).is_none() && find(&state, &later[0]).is_some());
        assert_eq!(newest_first(&state)[0].id(), later[REVISIONS_MAX - 1]);

        for _ in 0..5 {
            add(&mut state, &sealing, Source::Scim, 600 << 10);
        }
        assert_eq!(DIRECTORIES.list(&state).count(), 3);
        assert_eq!(find(&state, &administrators).unwrap().open(&sealing).unwrap().id, administrators);
        assert_eq!(unsent(&state).next(), Some(GAP));
        assert_eq!(unsent(&state).skip(1).count(), 1 + REVISIONS_MAX + 3, "a mark goes with its revision");
    }
}
