//! Who gains or loses access by a change. Holders whom it touches are reviewed at all Services, and all others at those that it touches.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use octelium_actors::{
    policies::PolicyCache,
    reach::{Late, Reached},
    router, sessions,
};
use octelium_api::{
    Kind,
    control::{AccessChange, CompareAccessRequest, CompareAccessResponse, ListAccessRequest, access_change::Effect},
    name::API_SERVICE,
};
use octelium_consensus::SealingKey;

use super::{
    Compiled,
    grants::{Grant, Review, Target},
    selection::Selection,
    ways,
    words::Words,
};
use crate::{
    Inner,
    change::{plan::Actor, rejection::Rejection},
    explain::trial,
    reports::scope::refusal,
    resources::apply::planned::Planned,
};

/// The most changes of each effect, and the most names in one.
const CHANGES_MAX: usize = 100;
const NAMES_MAX: usize = 20;

pub async fn compare(
    inner: &Inner,
    actor: Actor,
    request: CompareAccessRequest,
) -> Result<CompareAccessResponse, Rejection> {
    let CompareAccessRequest { changes, take_over } = request;
    let selection = Selection::new(actor.rights(), &inner.store.state(), &ListAccessRequest::default())?;
    if take_over && selection.is_by_role {
        return Err(refusal("takeOver", "only an administrator may compare a change that takes over"));
    }
    // Each resource is decided as `Apply` would.
    let rights = Some(Arc::new(actor.rights().in_call_of(&inner.store, "Apply")));
    let turn = super::team_turn(inner, &selection).await?;
    let (domain, sealing) = (inner.store.domain.clone(), inner.store.sealing.clone());
    let work = move |planned: Planned| {
        let (_turn, mut tally) = (turn, Tally::default());
        let matters =
            planned.changed.iter().any(|(kind, _)| !matches!(kind, Kind::Secret | Kind::Budget | Kind::Notifier));
        let is_late = matters && tally.add_all(&planned, &compile(&planned, &domain, sealing), &selection).is_err();
        Ok(tally.finish(is_late))
    };
    trial::finish(trial::start(inner, Actor { overrides_owner: take_over, rights, ..actor }, changes, work).await?)
        .await
}

/// The two states share what the change doesn't touch.
fn compile(planned: &Planned, domain: &str, sealing: Arc<SealingKey>) -> [Compiled; 2] {
    let policies = Arc::<PolicyCache>::default();
    let mut routes = router::table::Table::build(domain, policies.clone(), &planned.before, Some(sealing));
    let mut table = sessions::table::Table::new(policies);
    let mut entries: HashMap<_, _> = table.rebuild(&planned.before).into_iter().collect();
    [&planned.before, &planned.after].map(|state| {
        routes.follow(&planned.before, state);
        entries.extend(table.follow(&planned.before, state));
        let entries = entries.clone();
        Compiled {
            state: state.clone(),
            routes: routes.view(),
            users: table.issuers().clone(),
            sessions: Box::new(move |uid| entries.get(&uid)?.clone()),
            policies: Arc::default(),
            now: planned.now,
        }
    })
}

fn are_same<T>(one: &[Arc<T>], other: &[Arc<T>]) -> bool {
    one.iter().map(Arc::as_ptr).eq(other.iter().map(Arc::as_ptr))
}

/// Roles and makers count at the control API, so it is always compared.
fn is_same_target(old: &Target, new: &Target) -> bool {
    let resources = |Target { route, .. }: &Target| {
        [Some(&route.service), route.namespace_subject.as_ref()].map(|it| it.map(|it| Arc::as_ptr(it.stored())))
    };
    old.route.reference.name != API_SERVICE
        && (resources(old), old.has_tools) == (resources(new), new.has_tools)
        && are_same(&old.route.policies, &new.route.policies)
}

fn is_same_holder([before, after]: &[Compiled; 2], name: &str, touches_ways: bool) -> bool {
    let Some((old, new)) = before.users.user(name).zip(after.users.user(name)) else { return false };
    (old.resource(), old.standing) == (new.resource(), new.standing)
        && are_same(old.groups.stored(), new.groups.stored())
        && old.team_names == new.team_names
        && are_same(&old.policies, &new.policies)
        && !(touches_ways && ways::resources(before, old).chain(ways::resources(after, new)).next().is_some())
}

/// The review of one of the two states.
struct Side<'a> {
    review: Review<'a>,
    /// For each target, the place of the same Service on the other side.
    counterparts: Vec<Option<usize>>,
    all: Vec<usize>,
    touched: Vec<usize>,
}

impl<'a> Side<'a> {
    fn both(reviews: [Review<'a>; 2]) -> [Self; 2] {
        let [mut old, mut new] = reviews.map(|mut review| {
            review.with_digests = true;
            Self { all: (0..review.targets.len()).collect(), review, counterparts: Vec::new(), touched: Vec::new() }
        });
        old.align(&new.review.targets);
        new.align(&old.review.targets);
        [old, new]
    }

    fn align(&mut self, others: &[Target]) {
        for (at, target) in self.review.targets.iter().enumerate() {
            let other = others.binary_search_by_key(&&target.route.reference.name, |it| &it.route.reference.name).ok();
            self.counterparts.push(other);
            self.touched.extend(other.is_none_or(|other| !is_same_target(target, &others[other])).then_some(at));
        }
    }

    /// The Services of a grant at which the other side has none in its place, and those at which it has another condition.
    fn differences(&self, grant: &Grant, others: &ByTarget<'_>) -> [Vec<Reached>; 2] {
        let (in_its_place, of_user) = (others.get(&place(grant)), others.get(&("", "")).filter(|_| !grant.is_extra));
        let (mut alone, mut different) = (Vec::new(), Vec::new());
        for reached in &grant.reached {
            let own = (grant.words.condition.as_str(), reached.digest);
            let [other, of_user] = [in_its_place, of_user].map(|all| *all?.get(self.counterparts[reached.target]?)?);
            match other {
                Some(other) if other == own => {}
                Some(_) => different.push(*reached),
                // A key isn't listed where it adds nothing to its User.
                None if of_user.is_some_and(|of_user| of_user.0.is_empty() || of_user == own) => {}
                None => alone.push(*reached),
            }
        }
        [alone, different]
    }
}

/// For each [`place`] and target, the condition and its digest.
type ByTarget<'g> = BTreeMap<(&'g str, &'g str), Vec<Option<(&'g str, u64)>>>;

/// Equal for grants of which a holder has at most one at a Service.
fn place(grant: &Grant) -> (&str, &str) {
    (&grant.through, if grant.is_extra { &grant.words.rule } else { "" })
}

fn by_target(grants: &[Grant], target_count: usize) -> ByTarget<'_> {
    let mut all = ByTarget::new();
    for grant in grants {
        let conditions = all.entry(place(grant)).or_insert_with(|| vec![None; target_count]);
        for reached in &grant.reached {
            conditions[reached.target] = Some((&grant.words.condition, reached.digest));
        }
    }
    all
}

#[derive(Default)]
struct Tally {
    changes: Vec<AccessChange>,
    /// Their places, by effect, way, words and targets.
    places: HashMap<(Effect, String, Words, Vec<usize>), usize>,
    /// The holders of changes that there was no room for.
    unlisted: BTreeSet<String>,
}

impl Tally {
    fn add_all(&mut self, planned: &Planned, both: &[Compiled; 2], selection: &Selection) -> Result<(), Late> {
        let ([before, after], deadline) = (both, super::deadline(selection));
        let [mut old, mut new] =
            Side::both([Review::new(before, selection, deadline)?, Review::new(after, selection, deadline)?]);
        let of_ways = [Kind::Policy, Kind::Credential, Kind::Session, Kind::Device, Kind::IdentityProvider];
        let touches_ways = planned.changed.iter().any(|(kind, _)| of_ways.contains(kind));
        for holder in selection.holders(before).union(&selection.holders(after)) {
            let is_same = is_same_holder(both, holder, touches_ways);
            let grants =
                |side: &mut Side<'_>| side.review.grants(holder, if is_same { &side.touched } else { &side.all });
            let (had, has) = (grants(&mut old)?, grants(&mut new)?);
            let (earlier, later) = (by_target(&had, old.all.len()), by_target(&has, new.all.len()));
            for grant in &has {
                let [gained, changed] = new.differences(grant, &earlier);
                self.add(holder, Effect::Gained, &new.review, grant, &gained);
                self.add(holder, Effect::Changed, &new.review, grant, &changed);
            }
            for grant in &had {
                self.add(holder, Effect::Lost, &old.review, grant, &old.differences(grant, &later)[0]);
            }
        }
        Ok(())
    }

    fn add(&mut self, holder: &str, effect: Effect, review: &Review<'_>, grant: &Grant, reached: &[Reached]) {
        if reached.is_empty() {
            return;
        }
        let key = (effect, grant.through.clone(), grant.words.clone(), reached.iter().map(|it| it.target).collect());
        let at = self.places.get(&key).copied().unwrap_or(self.changes.len());
        if at == self.changes.len() {
            if self.changes.iter().filter(|change| change.effect() == effect).count() == CHANGES_MAX {
                self.unlisted.insert(holder.to_owned());
                return;
            }
            self.places.insert(key, at);
            self.changes.push(AccessChange {
                effect: effect.into(),
                grant: Some(review.message(grant, &reached[..reached.len().min(NAMES_MAX)])),
                service_count: reached.len() as u32,
                ..AccessChange::default()
            });
        }
        let change = &mut self.changes[at];
        change.holder_count += 1;
        if change.holders.len() < NAMES_MAX {
            change.holders.push(holder.to_owned());
        }
    }

    fn finish(mut self, is_late: bool) -> CompareAccessResponse {
        self.changes.sort_by_key(|change| change.effect);
        let mut warnings = Vec::new();
        if !self.unlisted.is_empty() {
            warnings
                .push(format!("access changes in more ways than are listed, for {} of the Users", self.unlisted.len()));
        }
        if is_late {
            warnings.push("comparing access took too long, so some Users are missing: try a smaller change".to_owned());
        }
        CompareAccessResponse { changes: self.changes, warnings }
    }
}
