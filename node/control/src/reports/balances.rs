//! What a caller has left of each budget that binds it, and what its requests cost.

mod accounts;
mod terms;

use std::{collections::BTreeMap, sync::Arc};

use octelium_actors::{
    access, context_of,
    router::Access,
    sessions::{SessionEntry, gate, scope},
};
use octelium_api::{
    Kind, Object,
    control::{ListBalancesRequest, ListBalancesResponse},
};
use octelium_consensus::spawn::spawn_blocking;
use tonic::Code;
use uuid::Uuid;

use self::accounts::{Found, Use};
use super::{budgets::Moment, usage};
use crate::{
    Inner,
    change::{plan::key, rejection::Rejection},
};

/// The balances of a Session and of its User's API keys.
///
/// # Errors
/// If the node stops.
pub(crate) async fn list(
    inner: &Arc<Inner>,
    session: Arc<SessionEntry>,
    request: ListBalancesRequest,
) -> Result<ListBalancesResponse, Rejection> {
    let is_incomplete = !request.skip_latest && !Box::pin(usage::flush(inner)).await.is_empty();

    let stops = || Rejection::new(Code::Unavailable, "the node stops");
    let _turn = inner.listings.acquire().await.map_err(|_| stops())?;
    let inner = inner.clone();
    let listing = spawn_blocking(move || {
        let moment = Moment::now(&inner);
        moment.balances(&session, &keys_of(&inner, &moment, &session))
    });
    let mut listed = listing.await.map_err(|_| stops())?;

    if !request.with_services {
        listed.services.clear();
    }
    Ok(ListBalancesResponse { is_incomplete, ..listed })
}

/// The Sessions of the User's API keys that still work.
fn keys_of(inner: &Inner, moment: &Moment, session: &SessionEntry) -> Vec<Arc<SessionEntry>> {
    let keys = moment.state.owned_by(Kind::Session, &session.user.reference.uid).filter_map(|stored| {
        let is_key = matches!(&stored.object, Object::Session(session) if key::is_of_key(session));
        inner.store.views.sessions.get(Uuid::parse_str(stored.object.uid()).ok().filter(|_| is_key)?.as_u128())
    });
    keys.filter(|key| gate::ended(key, moment.unix_nanos / 1_000_000_000).is_none()).collect()
}

/// The name of the Credential that a Session was begun with.
fn credential_of(session: &SessionEntry) -> Option<&str> {
    Some(&session.status()?.credential_ref.as_ref()?.name)
}

impl Moment {
    fn balances(&self, own: &SessionEntry, keys: &[Arc<SessionEntry>]) -> ListBalancesResponse {
        // An anonymous API counts nothing as the caller's.
        let routes = self.routes.all().filter(|route| route.llm.is_some() || route.access == Access::Session);
        let routes = routes.filter(|route| route.check_served().is_ok());
        let routes: BTreeMap<_, _> = routes.map(|route| (&route.reference.name, &**route)).collect();
        let patterns = self.routes.budgets.listed_models().collect();

        let mut found = Found::new();
        let mut all = ListBalancesResponse::default();
        for route in routes.into_values() {
            let of_keys = keys.iter().map(|key| (&**key, credential_of(key)));
            let mut uses = Vec::new();
            for (session, key) in std::iter::once((own, None)).chain(of_keys) {
                if scope::reaches(&session.scopes, &route.reference.name, None) {
                    uses.push(Use {
                        route,
                        session: Some(session).filter(|_| route.access == Access::Session),
                        key,
                        model: "",
                        price_min: 0,
                        is_of_team: own.user.team().is_some(),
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
            for one in &uses {
                route.models().for_each(|models| self.add_models(&mut found, *one, models, &patterns));
            }
            all.services.extend(self.add_metered(&mut found, route, &uses));
        }

        all.balances = accounts::in_order(found);
        all.services.sort_by_key(|service| service.counted);
        all
    }
}
