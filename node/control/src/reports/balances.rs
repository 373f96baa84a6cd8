//! What a caller has left of each budget that binds it, and what its requests cost.

mod accounts;
mod terms;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use octelium_actors::{
    access, context_of,
    router::Access,
    sessions::{SessionEntry, gate, scope},
};
use octelium_api::{
    Kind, Object,
    budget::Subject,
    control::{Balance, ListBalancesRequest, ListBalancesResponse, balance::Holder},
};
use octelium_consensus::spawn::spawn_blocking;
use tonic::Code;
use uuid::Uuid;

use self::accounts::{Found, Use};
use super::{budgets::Moment, usage};
use crate::{
    Inner,
    change::{plan::key, rejection::Rejection, rights::Own},
};

/// The most keys of a person that are looked at. Each is tried at every Service.
const KEYS_MAX: usize = 100;

/// The balances of a person's Session and of their API keys, or those of one key.
///
/// # Errors
/// If the node stops.
pub(crate) async fn list(
    inner: &Arc<Inner>,
    own: Own,
    request: ListBalancesRequest,
) -> Result<ListBalancesResponse, Rejection> {
    let is_incomplete = !request.skip_latest && !Box::pin(usage::flush(inner)).await.is_empty();

    let stops = || Rejection::new(Code::Unavailable, "the node stops");
    let turn = inner.listings.acquire().await.map_err(|_| stops())?;
    let inner = inner.clone();
    let listing = spawn_blocking(move || {
        let _turn = turn;
        let moment = Moment::now(&inner);
        if let Some(key) = &own.key {
            let mut listed = moment.balances(&[(&*own.session, Some(key.name.as_str()))]);
            listed.balances.iter_mut().for_each(narrow_for_key);
            return listed;
        }

        let keys = keys_of(&inner, &moment, &own.session);
        let of_keys = keys.iter().take(KEYS_MAX).map(|key| (&**key, credential_of(key)));
        let listed = moment.balances(&Vec::from_iter([(&*own.session, None)].into_iter().chain(of_keys)));
        ListBalancesResponse { has_more_keys: keys.len() > KEYS_MAX, ..listed }
    });
    let mut listed = listing.await.map_err(|_| stops())?;

    if !request.with_services {
        listed.services.clear();
    }
    Ok(ListBalancesResponse { is_incomplete, ..listed })
}

/// Of an amount that it shares with others, a key learns what it can still spend, and not who they are or what they have spent.
fn narrow_for_key(balance: &mut Balance) {
    if !matches!(balance.holder(), Holder::Key | Holder::Session) {
        balance.holder_name.clear();
        balance.limit = None;
        balance.spent = None;
    }
}

/// The Sessions of the User's API keys that still work, up to one more than [`KEYS_MAX`].
fn keys_of(inner: &Inner, moment: &Moment, session: &SessionEntry) -> Vec<Arc<SessionEntry>> {
    let keys = moment.state.owned_by(Kind::Session, &session.user.reference.uid).filter_map(|stored| {
        let is_key = matches!(&stored.object, Object::Session(session) if key::is_of_key(session));
        inner.store.views.sessions.get(Uuid::parse_str(stored.object.uid()).ok().filter(|_| is_key)?.as_u128())
    });
    keys.filter(|key| gate::ended(key, moment.unix_nanos / 1_000_000_000).is_none()).take(KEYS_MAX + 1).collect()
}

/// The name of the Credential that a Session was begun with.
fn credential_of(session: &SessionEntry) -> Option<&str> {
    Some(&session.status()?.credential_ref.as_ref()?.name)
}

/// Those whose Budgets can count a Session's requests at any Service.
fn subjects_of(session: &SessionEntry) -> impl Iterator<Item = Subject<'_>> {
    let own = credential_of(session).map(Subject::Key).into_iter().chain([Subject::User(&session.user.reference.name)]);
    let teams = session.principal.teams().map(|team| Subject::Team(team.name));
    own.chain(session.user.group_names().map(Subject::Group)).chain(teams)
}

impl Moment {
    /// The names in the `models` of these subjects' Budgets.
    fn listed_models<'s>(&self, subjects: impl Iterator<Item = Subject<'s>>) -> BTreeSet<&str> {
        let mut names = BTreeSet::new();
        for subject in subjects {
            for budget in self.routes.budgets.of_subject(subject) {
                names.extend(budget.models().iter().map(String::as_str));
            }
        }
        names
    }

    /// `callers` are Sessions of one User, each with the name of its key if it is a key's.
    fn balances(&self, callers: &[(&SessionEntry, Option<&str>)]) -> ListBalancesResponse {
        // An anonymous API counts nothing as the caller's.
        let routes = self.routes.all().filter(|route| route.llm.is_some() || route.access == Access::Session);
        let routes = routes.filter(|route| route.check_served().is_ok());
        let routes: BTreeMap<_, _> = routes.map(|route| (&route.reference.name, &**route)).collect();
        let of_callers = callers.iter().flat_map(|(session, _)| subjects_of(session));
        let patterns = self.listed_models(of_callers.chain([Subject::Everyone]));

        let mut found = Found::new();
        let mut all = ListBalancesResponse::default();
        for route in routes.into_values() {
            let mut uses = Vec::new();
            for &(session, key) in callers {
                if scope::reaches(&session.scopes, &route.reference.name, None) {
                    uses.push(Use {
                        route,
                        session: (route.access == Access::Session).then_some(session),
                        key,
                        model: "",
                        price_min: 0,
                        is_of_team: session.user.team().is_some(),
                    });
                }
            }
            uses.retain(|one| {
                access::could_allow(route, one.session, &context_of(route, one.session, None, self.unix_nanos))
            });
            if uses.is_empty() {
                continue;
            }

            all.has_models |= route.llm.is_some();
            for models in route.models() {
                // A team pays for the calls that others make at its Service.
                let patterns = &patterns | &self.listed_models(route.team().map(Subject::Team).into_iter());
                uses.iter().for_each(|one| self.add_models(&mut found, *one, models, &patterns));
            }
            all.services.extend(self.add_metered(&mut found, route, &uses));
        }

        all.balances = accounts::in_order(found);
        all.services.sort_by_key(|service| service.counted);
        all
    }
}
