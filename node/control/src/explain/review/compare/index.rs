//! Finds a grant's counterpart on the other side of a change.

use std::collections::BTreeMap;

use octelium_actors::reach::Reached;

use crate::explain::review::grants::Grant;

/// A grant at one Service.
#[derive(Clone, Copy)]
pub struct Held<'g> {
    pub grant: &'g Grant,
    pub reached: &'g Reached,
}

impl Held<'_> {
    pub fn is_like(self, other: Held<'_>) -> bool {
        self.reached.digest == other.reached.digest && self.grant.words.is_like(&other.grant.words)
    }
}

/// What stands in a grant's place on the other side.
pub enum Counterpart<'g> {
    None,
    Some(Held<'g>),
    /// The way in isn't listed there, as it adds nothing to its User.
    OfUser,
}

/// A holder's grants by their [`place`], each in the order of its targets.
pub struct Index<'g>(BTreeMap<(&'g str, &'g str), Vec<Held<'g>>>);

/// Equal for grants of which a holder has at most one at a Service.
fn place(grant: &Grant) -> (&str, &str) {
    (&grant.through, if grant.is_extra { &grant.words.rule } else { "" })
}

impl<'g> Index<'g> {
    pub fn of(grants: &'g [Grant]) -> Self {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for grant in grants {
            all.entry(place(grant)).or_default().extend(grant.reached.iter().map(|reached| Held { grant, reached }));
        }
        all.values_mut().for_each(|held| held.sort_by_key(|it| it.reached.target));
        Self(all)
    }

    /// `target` is the place of its Service on this side.
    pub fn counterpart(&self, grant: &'g Grant, reached: &Reached, target: Option<usize>) -> Counterpart<'g> {
        let find = |place| {
            let held = self.0.get(&place)?;
            let at = held.binary_search_by_key(&target?, |it| it.reached.target).ok()?;
            Some(held[at])
        };
        let covers = |of_user: Held<'_>| {
            let words = &of_user.grant.words;
            // Other rules can have the same effect, as those of `http-read-only` do in both editions.
            words.is_always()
                || words.is_like(&grant.words) && (!words.is_abridged || of_user.reached.digest == reached.digest)
        };
        match find(place(grant)) {
            Some(other) => Counterpart::Some(other),
            None if !grant.is_extra && !grant.is_whole && find(("", "")).is_some_and(covers) => Counterpart::OfUser,
            None => Counterpart::None,
        }
    }
}
