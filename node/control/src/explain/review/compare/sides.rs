//! Reviews one holder after another before and after a change, and finds the differences.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::{Arc, Weak},
    time::Instant,
};

use octelium_actors::{
    reach::{Late, Reached, is_same_policy},
    sessions::UserEntry,
};
use octelium_api::{Kind, control::access_change::Effect};
use octelium_policy::Policy;

use super::{
    index::{Counterpart, Held, Index},
    likeness::{Likeness, address},
    tally::{Difference, Tally},
    touched::Touched,
};
use crate::explain::review::{
    Compiled,
    grants::{Grant, Review, Target},
    models::{NO_MODEL, Usable},
    providers,
    selection::{ANYONE, OTHERS, Selection},
    ways::{self, Way},
};

/// Beyond them, touched Users differ too much for it to pay.
const LIKENESSES_MAX: usize = 256;

pub struct Sides<'a> {
    old: Side<'a>,
    new: Side<'a>,
    touched: &'a Touched,
    /// By the numbers of the old and the new models.
    of_models: HashMap<[usize; 2], Vec<Difference>>,
    /// For touched Users by their changed Groups and their policies, which decide their [`Extent`].
    likenesses: HashMap<(Vec<String>, Vec<usize>), Option<Likeness>>,
    /// Keeps the addresses of those policies from being reused.
    policies: Vec<Weak<Policy>>,
    /// By [`Likeness::digest`]. Each has the place of its way among the User's.
    of_alike: HashMap<u64, Vec<(Option<usize>, Difference)>>,
}

/// A difference in one of a holder's ways in, of which it has only the names.
type Finding = (Way, Difference);

/// The review of one of the two states.
struct Side<'a> {
    review: Review<'a>,
    /// For each target, the place of the same Service on the other side.
    counterparts: Vec<Option<usize>>,
    touched: Vec<usize>,
    /// The targets whose rules read the caller's Groups as resources.
    reading_groups: Vec<usize>,
}

/// At which Services a holder's access may differ, beside the touched ones.
enum Extent {
    None,
    /// Where these policies may match, where Groups are read, and at the control API.
    Some {
        policies: Vec<Arc<Policy>>,
        has_groups: bool,
        has_roles: bool,
    },
    All,
}

impl<'a> Sides<'a> {
    pub fn new(
        both: &'a [Compiled; 2],
        touched: &'a Touched,
        selection: &'a Selection,
        deadline: Instant,
    ) -> Result<Self, Late> {
        let routes = both.iter().flat_map(|side| touched.services.iter().filter_map(|name| side.service(name)));
        let services: HashSet<_> =
            routes.flat_map(|route| route.services_as_tools().chain([&*route.reference.name])).collect();
        let has_providers = both.iter().any(|side| !providers::holders(&side.state).is_empty());
        let needs_all = !touched.users.is_empty() || touched.has_newcomers && has_providers;

        let side = |compiled: &'a Compiled| {
            let routes = match needs_all {
                true => selection.routes(compiled),
                false => selection.among(compiled, &mut services.iter().filter_map(|name| compiled.service(name))),
            };
            let all = 0..routes.len();
            Ok(Side {
                review: Review::new(compiled, selection, &routes, deadline)?,
                counterparts: Vec::new(),
                touched: all.clone().filter(|at| services.contains(&*routes[*at].reference.name)).collect(),
                reading_groups: all.filter(|at| read_groups(&routes[*at].policies)).collect(),
            })
        };
        let mut old = side(&both[0])?;
        let mut new = side(&both[1])?;

        new.review.reach.share_callers(&old.review.reach);
        old.align(&new.review.targets);
        new.align(&old.review.targets);
        Ok(Self {
            old,
            new,
            touched,
            of_models: HashMap::new(),
            likenesses: HashMap::new(),
            policies: Vec::new(),
            of_alike: HashMap::new(),
        })
    }

    pub fn compare(&mut self, holder: &str, tally: &mut Tally) -> Result<(), Late> {
        let Some((digest, ways)) = self.likeness(holder)? else {
            for (way, difference) in self.find(holder)? {
                self.add(tally, holder, &way, &difference);
            }
            return Ok(());
        };

        if !self.of_alike.contains_key(&digest) {
            let place = |way: Way| ways.iter().position(|own| own.through == way.through);
            let found: Vec<_> =
                self.find(holder)?.into_iter().map(|(way, difference)| (place(way), difference)).collect();
            self.new.review.spend(found.iter().map(|(_, difference)| difference.bytes()).sum())?;
            self.of_alike.insert(digest, found);
        }
        let any = Way::default();
        for (place, difference) in &self.of_alike[&digest] {
            self.add(tally, holder, place.and_then(|place| ways.get(place)).unwrap_or(&any), difference);
        }
        Ok(())
    }

    fn add(&self, tally: &mut Tally, holder: &str, way: &Way, difference: &Difference) {
        let is_lost = difference.effect == Effect::Lost;
        let side = if is_lost && difference.models.is_empty() { &self.old } else { &self.new };
        let Review { compiled, selection, targets, .. } = &side.review;
        tally.add(holder, way, difference.clone(), targets);

        // The programs that ask for a lost model are found by their keys.
        let names_keys = is_lost && !difference.models.is_empty() && way.through.is_empty();
        if names_keys && let Some(user) = compiled.present_user(holder) {
            for key in ways::plain_keys(compiled, selection, &user) {
                let way = Way { through: format!("key {key}"), key: Some(key), ..Way::default() };
                tally.add(holder, &way, difference.clone(), targets);
            }
        }
    }

    /// The digest and the ways of a User who may fare like others.
    fn likeness(&mut self, holder: &str) -> Result<Option<(u64, Vec<Way>)>, Late> {
        let Review { compiled, selection, .. } = self.old.review;
        let Some(user) = compiled.present_user(holder).filter(|_| !selection.is_by_role) else { return Ok(None) };
        let key = match self.touched.users.contains(holder) {
            false => Default::default(),
            true if self.touched.has_memberships || self.touched.owners.contains(&user.reference.uid) => {
                return Ok(None);
            }
            true => {
                let groups = user.group_names().filter(|group| self.touched.groups.contains(*group));
                (groups.map(str::to_owned).collect(), user.policies.iter().map(address).collect())
            }
        };

        if !self.likenesses.contains_key(&key) {
            let likeness = self.likeness_within(&self.extent(holder))?;
            self.likenesses.insert(key.clone(), likeness);
            self.policies.extend(user.policies.iter().map(Arc::downgrade));
        }
        let Some(Some(likeness)) = self.likenesses.get_mut(&key) else { return Ok(None) };
        let ways = ways::of(compiled, selection, &user);
        Ok(likeness.digest(&user, &ways).map(|digest| (digest, ways)))
    }

    fn likeness_within(&mut self, extent: &Extent) -> Result<Option<Likeness>, Late> {
        let (policies, has_groups) = match extent {
            Extent::None => (&[][..], false),
            Extent::Some { policies, has_groups, .. } if self.likenesses.len() < LIKENESSES_MAX => {
                (&policies[..], *has_groups)
            }
            _ => return Ok(None),
        };

        let mut routes = Vec::new();
        for side in [&mut self.old, &mut self.new] {
            let targets = side.targets(extent)?;
            // Roles count there too.
            if side.review.api.is_some_and(|api| targets.contains(&api)) {
                return Ok(None);
            }
            routes.extend(targets.iter().map(|at| side.review.targets[*at].route.clone()));
        }
        routes.sort_unstable_by_key(Arc::as_ptr);
        routes.dedup_by_key(|route| Arc::as_ptr(route));
        Ok(Some(Likeness::new(routes, policies, has_groups)))
    }

    fn find(&mut self, holder: &str) -> Result<Vec<Finding>, Late> {
        let extent = self.extent(holder);
        let had = self.old.grants(holder, &extent, self.new.review.compiled)?;
        let has = self.new.grants(holder, &extent, self.old.review.compiled)?;

        let mut found = Vec::new();
        let earlier = Index::of(&had);
        for grant in &has {
            let mut gained = Vec::new();
            let mut changed = BTreeMap::<_, Vec<_>>::new();
            for reached in &grant.reached {
                match earlier.counterpart(grant, reached, self.new.counterparts[reached.target]) {
                    Counterpart::None => gained.push(reached.target),
                    Counterpart::Some(old) if self.differs(old, Held { grant, reached }, &mut found) => {
                        changed.entry(old.grant.words.summary()).or_default().push(reached.target);
                    }
                    _ => {}
                }
            }
            found.push(finding(grant, of_services(grant, Effect::Gained, gained)));
            for (before, targets) in changed {
                found.push(finding(grant, Difference { before, ..of_services(grant, Effect::Changed, targets) }));
            }
        }

        let later = Index::of(&has);
        for grant in &had {
            let is_lost = |reached: &&Reached| {
                matches!(later.counterpart(grant, reached, self.old.counterparts[reached.target]), Counterpart::None)
            };
            let targets = grant.reached.iter().filter(is_lost).map(|reached| reached.target).collect();
            found.push(finding(grant, of_services(grant, Effect::Lost, targets)));
        }
        found.retain(|(_, difference)| !difference.targets.is_empty());
        Ok(found)
    }

    fn extent(&self, holder: &str) -> Extent {
        let Review { compiled, selection, .. } = self.old.review;
        if !self.touched.users.contains(holder) {
            let is_provider = || ![ANYONE, OTHERS].contains(&holder) && compiled.user(holder).is_none();
            return if self.touched.has_newcomers && is_provider() { Extent::All } else { Extent::None };
        }
        let Some((old, new)) = compiled.user(holder).zip(self.new.review.compiled.user(holder)) else {
            return Extent::All;
        };

        let is_same = old.resource() == new.resource() && old.team_names == new.team_names;
        let has_groups = !old.groups.stored().iter().map(Arc::as_ptr).eq(new.groups.stored().iter().map(Arc::as_ptr));
        let reads_groups = || {
            read_groups(&old.policies)
                || ways::of(compiled, selection, &old).iter().any(|way| read_groups(&way.policies))
        };
        if !is_same || self.touched.owners.contains(&old.reference.uid) || has_groups && reads_groups() {
            return Extent::All;
        }

        let lacks = |user: &UserEntry, policy: &Policy| !user.policies.iter().any(|own| is_same_policy(own, policy));
        let policies = old.policies.iter().chain(&new.policies).filter(|it| lacks(&old, it) || lacks(&new, it));
        Extent::Some { policies: policies.cloned().collect(), has_groups, has_roles: self.touched.has_teams }
    }

    /// Whether the access to a Service differs as a whole. What differs for single models is added to `found`.
    fn differs(&mut self, old: Held<'_>, new: Held<'_>, found: &mut Vec<Finding>) -> bool {
        let (Some(had), Some(has)) = (old.reached.models, new.reached.models) else { return !old.is_like(new) };
        let reviews = [&self.old.review, &self.new.review];
        let differences = self.of_models.entry([had, has]).or_insert_with(|| of_models(reviews, [had, has]));

        let mut differs = !old.grant.gates.is_like(&new.grant.gates);
        for difference in differences {
            let has_all =
                difference.effect == Effect::Changed && difference.models.len() == reviews[1].models[has].len();
            if has_all || difference.models[0] == NO_MODEL {
                differs = true;
                continue;
            }
            let words = difference.words.behind(&new.grant.gates);
            let difference = Difference { words, targets: vec![new.reached.target], ..difference.clone() };
            found.push(finding(new.grant, difference));
        }
        differs
    }
}

fn finding(grant: &Grant, difference: Difference) -> Finding {
    (Way { through: grant.through.clone(), key: grant.key.clone(), ..Way::default() }, difference)
}

fn of_services(grant: &Grant, effect: Effect, targets: Vec<usize>) -> Difference {
    Difference { effect, words: grant.words.clone(), targets, ..Difference::default() }
}

/// The rules of short forms only read their names, which are in the User.
fn read_groups(policies: &[Arc<Policy>]) -> bool {
    policies.iter().any(|policy| policy.reads().groups && !policy.is_grant())
}

/// A name that leads to other models than before is written with those, like `fast (openai/gpt-5)`.
fn of_models([old, new]: [&Review<'_>; 2], [had, has]: [usize; 2]) -> Vec<Difference> {
    let had = &old.models[had];
    let has = &new.models[has];
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (effect, own, others) in [(Effect::Gained, has, had), (Effect::Lost, had, has)] {
        for (name, Usable { served, reached }) in own {
            let names = match others.get(name) {
                Some(other) => served.difference(&other.served).map(|model| format!("{name} ({model})")).collect(),
                None => vec![name.clone()],
            };
            groups.entry((effect, reached.outlook, String::new())).or_default().extend(names);
        }
    }
    for (name, Usable { reached, .. }) in has {
        let Some(Usable { reached: earlier, .. }) = had.get(name) else { continue };
        let before = &old.words[earlier.outlook];
        if earlier.digest != reached.digest || !before.is_like(&new.words[reached.outlook]) {
            groups.entry((Effect::Changed, reached.outlook, before.summary())).or_default().push(name.clone());
        }
    }

    groups.retain(|_, models| !models.is_empty());
    let differences = groups.into_iter().map(|((effect, outlook, before), models)| {
        let review = if effect == Effect::Lost { old } else { new };
        Difference { effect, words: review.words[outlook].clone(), before, targets: Vec::new(), models }
    });
    differences.collect()
}

impl Side<'_> {
    fn align(&mut self, others: &[Target]) {
        for (at, target) in self.review.targets.iter_mut().enumerate() {
            let place = others.binary_search_by_key(&&target.route.reference.name, |it| &it.route.reference.name).ok();
            self.counterparts.push(place);
            match (place.map(|place| &others[place]), &mut target.names) {
                (Some(Target { names: Some(names), route, .. }), Some(own)) => own.add(names, route),
                // A team's review gains or loses a Service with its share.
                (None, _) if let Err(place) = self.touched.binary_search(&at) => self.touched.insert(place, at),
                _ => {}
            }
        }
    }

    /// `other` is the other side's state.
    fn grants(&mut self, holder: &str, extent: &Extent, other: &Compiled) -> Result<Vec<Grant>, Late> {
        let targets = self.targets(extent)?;
        let mut grants = self.review.grants(holder, &targets)?;

        // Of a User that comes or goes with its key, nobody can use more than the key, whose grants are all listed.
        let is_only_here = other.state.row_by_name(Kind::User, holder).is_none();
        if is_only_here && ways::has_only_own_key(&self.review.compiled.state, holder) {
            grants.retain(|grant| !grant.through.is_empty());
        }
        Ok(grants)
    }

    fn targets(&mut self, extent: &Extent) -> Result<Vec<usize>, Late> {
        let all = 0..self.counterparts.len();
        let mut targets = self.touched.clone();
        match extent {
            Extent::None => {}
            Extent::All => targets = all.collect(),
            Extent::Some { policies, has_groups, has_roles } => {
                for policy in policies {
                    let sifted = self.review.reach.sift_for_targets(policy)?;
                    targets.extend(all.clone().filter(|at| !sifted[*at].is_empty()));
                }
                targets.extend(self.reading_groups.iter().filter(|_| *has_groups));
                targets.extend(self.review.api.filter(|_| *has_roles));
                targets.sort_unstable();
                targets.dedup();
            }
        }
        Ok(targets)
    }
}
