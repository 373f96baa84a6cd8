//! Which resources a list has, and in which order. A long list is made from indexes, so that only its pages are decoded.

use std::sync::Arc;

use octelium_api::{
    Kind, Object,
    meta::common_list_options::{
        OrderBy,
        order_by::{Mode, Type},
    },
};
use octelium_consensus::{
    Row, State, Stored,
    state::{Order, Term, is_compressed},
};

use crate::change::{
    list::{contains, is_hidden},
    rights::{Action, Rights, Verb},
};

/// Up to so many resources of a kind are simply decoded.
const FEW: usize = 256;

/// A caller's request for a list.
pub struct Listing<'a> {
    pub kind: Kind,
    /// `None` where the cluster itself asks.
    pub rights: Option<&'a Rights>,
    /// The uids of what the resources must all belong to.
    pub owners: &'a [String],
    pub wants: &'a dyn Fn(&Object) -> bool,
    pub hints: Hints<'a>,
    pub order: OrderBy,
}

/// All that [`Listing::wants`] asks of a compressed resource, in a form that spares decoding it.
#[derive(Default)]
pub struct Hints<'a> {
    pub required: Option<Term<'a>>,
    pub excluded: Option<Term<'a>>,
    /// A text that some field must contain. The name will do.
    pub search: &'a str,
    /// Whether that field must be the name.
    pub searches_only_name: bool,
    pub name_prefix: &'a str,
}

/// Whether a list of this kind may take long enough to need a blocking thread.
pub fn is_long(state: &State, kind: Kind) -> bool {
    is_compressed(kind) && state.count(kind) > FEW
}

impl Listing<'_> {
    pub fn items(&self, state: &State) -> Vec<Order> {
        match self.candidates(state) {
            Some(rows) => sorted(&mut rows.iter().filter_map(|row| Some((row.order(), self.read(row)?))), self.order),
            None => self.by_indexes(state),
        }
    }

    /// Those that may be listed, unless they are too many to decode.
    fn candidates(&self, state: &State) -> Option<Vec<Row>> {
        let kind = self.kind;
        if let Some(owner) = self.owners.first() {
            return Some(state.rows_owned_by(kind, owner).collect());
        }

        if let Some(rights) = self.rights.filter(|rights| !rights.is_whole() && rights.lists_by_role(kind)) {
            let terms: Vec<_> =
                rights.teams().flat_map(|team| [Term::Namespace(team), Term::BudgetFor(team)]).collect();
            let mut rows = state.rows_with_any(kind, &terms);
            rows.extend(
                rights.teams().filter(|_| kind == Kind::Namespace).filter_map(|team| state.row_by_name(kind, team)),
            );
            return Some(rows);
        }

        match self.hints.required {
            Some(term) => {
                (state.count_with_term(kind, term) <= FEW).then(|| state.rows_with_term(kind, term).collect())
            }
            None => (!is_long(state, kind)).then(|| state.rows(kind).collect()),
        }
    }

    /// The log's order stands for that of `createdAt`, from which only the nodes' clocks make it differ.
    fn by_indexes(&self, state: &State) -> Vec<Order> {
        let with_term = |term| Vec::from_iter(state.rows_with_term(self.kind, term).map(|row| row.order()));
        let required = self.hints.required.map(with_term);
        let excluded: Vec<_> = self.hints.excluded.into_iter().chain([Term::Hidden]).map(with_term).collect();
        let has_terms = |(_, order): &(&str, Order)| {
            let is_in = |orders: &Vec<Order>| orders.binary_search(order).is_ok();
            required.iter().all(is_in) && !excluded.iter().any(is_in)
        };

        // One resource is decided in any case, since that notes the use of the right.
        let is_open = self.rights.is_none_or(|rights| rights.is_whole() || rights.may_read(self.kind))
            && state.scan(self.kind).take(1).all(|first| self.allows(&first.object));
        let is_listed = |&(name, order): &(&str, Order)| {
            let matches = |row: Row| contains(row.encode(), self.hints.search) && self.read(&row).is_some();
            let is_named = contains(name, self.hints.search);
            let may_match = is_named || !self.hints.searches_only_name;
            is_open && is_named || may_match && state.row_at(self.kind, order).is_some_and(matches)
        };

        let named = state.named_orders(self.kind, self.hints.name_prefix);
        let mut items: Vec<_> = named.filter(has_terms).filter(is_listed).map(|(_, order)| order).collect();
        if self.order.r#type() != Type::Name {
            items.sort_unstable();
        }
        directed(items, self.order)
    }

    /// The resource, if it is listed.
    fn read(&self, row: &Row) -> Option<Arc<Stored>> {
        let stored = row.read();
        let object = &stored.object;
        let is_owned = self.owners.iter().all(|uid| object.owners().any(|owner| owner == uid));
        (is_owned && !is_hidden(object) && self.allows(object) && (self.wants)(object)).then_some(stored)
    }

    fn allows(&self, object: &Object) -> bool {
        self.rights.is_none_or(|rights| rights.allows(Action::reading(Verb::List, object)))
    }
}

/// The list of these resources of the state.
pub fn of(state: &State, all: &mut dyn Iterator<Item = &Arc<Stored>>, by: OrderBy) -> Vec<Order> {
    let order = |object: &Object| Some(state.row(object.kind(), object.uid())?.order());
    sorted(&mut all.filter_map(|stored| Some((order(&stored.object)?, stored.clone()))), by)
}

/// Keeps only what they are sorted by.
fn sorted(all: &mut dyn Iterator<Item = (Order, Arc<Stored>)>, by: OrderBy) -> Vec<Order> {
    let keyed = all.map(|(order, stored)| {
        let name = (by.r#type() == Type::Name).then(|| stored.object.name().to_owned());
        let created_at =
            stored.object.metadata().and_then(|it| it.created_at).filter(|_| by.r#type() == Type::CreatedAt);
        (name, created_at.map(|at| (at.seconds, at.nanos)), order)
    });
    let mut keyed: Vec<_> = keyed.collect();
    keyed.sort_unstable();
    directed(keyed.into_iter().map(|(.., order)| order).collect(), by)
}

fn directed(mut items: Vec<Order>, by: OrderBy) -> Vec<Order> {
    if by.r#type() != Type::Unset && by.mode() == Mode::Desc {
        items.reverse();
    }
    items
}
