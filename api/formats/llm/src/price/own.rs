//! An operator's own rates change amounts, and not how a model is billed. What they leave out comes from its listed price.

use super::{Kind, Price, Rate, SearchUnit, Tier, entry::COPIED, product};

impl Price {
    /// A target's `price`.
    pub fn written(rates: impl IntoIterator<Item = (Kind, u64)>, request: Option<u64>) -> Self {
        let mut price = Self { states_request: request.is_some(), ..Self::flat(rates, request.unwrap_or(0)) };
        price.drop_repeated_rates(b"");
        price
    }

    /// This price with the fees, tiers and units of `listed` that it doesn't state itself. A price of 0 stays free.
    #[must_use]
    pub fn over(&self, listed: &Self) -> Self {
        let mut price = self.clone();
        if self.is_zero() {
            return price;
        }
        let inherited = |rate: &Rate| Some(Rate { amount: self.inherited_amount(rate, listed)?, ..*rate });
        price.rates.extend(listed.rates.iter().filter_map(inherited));
        price.batch_rates.extend(listed.batch_rates.iter().filter_map(inherited));
        if !self.states_request {
            price.request = listed.request;
        }
        // A fee for each request stands for the search that each request makes.
        let replaces_search = self.states_request
            && listed.search_unit == Some(SearchUnit::Request)
            && !self.rates.iter().any(|rate| matches!(rate.kind, Kind::Search(_)));
        price.search_unit = self.search_unit.or(listed.search_unit.filter(|_| !replaces_search));
        // Rates for tokens say nothing of a model that reports none.
        if self.request == 0 && !self.is_by_unit() {
            price.equivalent = self.equivalent.or(listed.unit_rate());
        }
        price.factors = [0, 1].map(|index| self.factors[index].or(listed.factors[index]));
        price.is_surcharge |= listed.is_surcharge && !self.is_written;
        price.is_written &= listed.is_written;
        price.periods.iter_mut().for_each(|(_, later)| *later = later.over(listed));
        price
    }

    /// What a listed rate becomes; `None` if it doesn't apply. It keeps its proportion to the nearest rate that is stated.
    fn inherited_amount(&self, rate: &Rate, listed: &Self) -> Option<u64> {
        // Own steps for long prompts replace all listed ones.
        let replaces = |own: &Rate| (own.kind, own.tier, own.above > 0) == (rate.kind, rate.tier, rate.above > 0);
        let is_as_text = COPIED.into_iter().zip(self.is_as_text).any(|it| it == (rate.kind, true));
        if is_as_text || self.rates.iter().chain(&self.batch_rates).any(replaces) {
            return None;
        }
        let mut kinds = std::iter::successors(Some(rate.kind), |kind| kind.fallback());
        let Some((nearest, own)) = kinds.find_map(|kind| Some((kind, self.base_rate(kind)?))) else {
            return (rate.kind.is_fee() || rate.kind == Kind::Citation).then_some(rate.amount);
        };
        let usual = listed.base_rate(nearest).or(listed.base_rate(rate.kind)).filter(|usual| *usual > 0)?;
        let scaled = product(rate.amount, own).div_ceil(usual.into()).try_into().unwrap_or(u64::MAX);
        match rate.kind {
            kind if kind == nearest => Some(scaled),
            // A high rate for text is more likely meant for the model's media than as a markup on them.
            Kind::AudioInput | Kind::ImageInput | Kind::VideoInput => Some(scaled.min(own.max(rate.amount))),
            Kind::AudioOutput | Kind::ImageOutput | Kind::VideoOutput => Some(scaled.min(own.max(rate.amount))),
            // A target's `output` includes reasoning.
            _ if self.is_written && nearest == Kind::Output => None,
            _ => Some(scaled),
        }
    }

    /// The stated rate for short prompts in the standard tier.
    fn base_rate(&self, kind: Kind) -> Option<u64> {
        self.rate_in(kind, Tier::STANDARD)
    }
}
