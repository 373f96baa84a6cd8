//! Finds the price and the facts of a target's models.

use std::{collections::BTreeSet, sync::Arc};

use octelium_api::{core::service::spec::config::llm, validate::Violation};
use octelium_llm::{
    Media, Usage,
    model::{Description, Estimate, Facts, Mode, Site, Source, Tables},
    price::{self, Kind, Options, Price, Purpose},
};

use super::{Funding, LlmService, ModelRoute, Target, TokenLimit, tables::Prices};

impl Target {
    /// The price and the facts of `model`, which is the provider's name for it. `service` is the target's own.
    pub fn describe(&self, model: &str, service: Option<&LlmService>) -> (Option<Arc<Price>>, Facts) {
        let Description { price, facts } = match service {
            None => self.look_up(model, &Prices::default()),
            Some(LlmService { prices, .. }) if self.funding == Funding::Lent => self.describe_lent(model, prices),
            Some(LlmService { prices, .. }) => {
                let mut known =
                    self.described.iter().map(|it| it.get_or_init(|| (model.into(), self.look_up(model, prices))));
                known
                    .find(|(name, _)| **name == *model)
                    .map_or_else(|| self.look_up(model, prices), |(_, it)| it.clone())
            }
        };
        (price.map(|(price, _)| price), facts)
    }

    /// Whether its calls cost nothing, since their callers have paid the provider themselves.
    pub fn is_free(&self) -> bool {
        self.config.is_from_caller && self.written_price.is_none() && self.funding != Funding::Lent
    }

    /// As [`Self::describe`], uncached and with the price's source.
    pub fn look_up(&self, model: &str, prices: &Prices) -> Description {
        if let Some(found) = self.cluster_price(model, prices) {
            return found;
        }
        let found = describe(&self.site, model, self.base_model.as_deref(), prices);
        if self.is_free() {
            let price = Price::written([(Kind::Input, 0), (Kind::Output, 0)], None);
            return Description { price: Some((Arc::new(price), Source::Written)), facts: found.facts };
        }
        let Some(written) = &self.written_price else { return found };
        let price = match (found.price, prices.tables()) {
            (Some((listed, _)), _) => Arc::new(written.over(&listed)),
            (None, Ok(tables)) => tables.complete(&self.site, self.base_model.as_deref().unwrap_or(model), written),
            (None, Err(_)) => written.clone(),
        };
        Description { price: Some((price, Source::Written)), facts: found.facts }
    }

    /// The price of images of one quality and size, if the model isn't sold by tokens and a table has such an entry.
    pub fn price_of_variant(&self, model: &str, media: &Media, service: &LlmService) -> Option<Arc<Price>> {
        let Media::Images { quality, size: [width, height] } = media else { return None };
        let (prices, is_lent) = (&service.prices, self.funding == Funding::Lent);
        let general = match self.look_up(model, prices).price {
            Some((price, source)) if source == Source::Written || !price.is_by_unit() => return None,
            general => general.map(|(_, source)| source),
        };
        // A team has no say in what a lent Secret costs.
        let tables = prices.tables().ok()?;
        let tables = Tables { config: tables.config.filter(|_| !is_lent), ..tables };
        let sized = format!("{width}-x-{height}/{}", self.base_model.as_deref().filter(|_| !is_lent).unwrap_or(model));
        let names = [format!("{quality}/{sized}"), sized];
        let (price, source) = names.iter().find_map(|name| tables.describe(&self.site, name).price)?;
        let is_overruled = general == Some(Source::Config) && source != Source::Config;
        (price.is_by_unit() && !is_overruled).then_some(price)
    }

    /// The price of a model that a response names, which `baseModel` and `price` don't stand for. Without one, it is an estimate.
    pub fn price_of_other(&self, model: &str, purpose: Purpose, service: &LlmService) -> Option<Arc<Price>> {
        let prices = &service.prices;
        let listed = if self.base_model.is_none() && self.written_price.is_none() {
            self.describe(model, Some(service)).0
        } else {
            let found = self.cluster_price(model, prices).unwrap_or_else(|| describe(&self.site, model, None, prices));
            found.price.map(|(price, _)| price)
        };
        listed.or_else(|| Some(prices.tables().ok()?.estimate(&self.site, model, purpose).price))
    }

    /// What stands in for the missing price of `model`; `None` unless the target or the lender of its Secret has `estimatePrices`.
    pub fn estimate<'a>(&self, model: &str, purpose: Purpose, prices: &'a Prices) -> Option<Estimate<'a>> {
        if !self.config.estimates_prices && !self.lender_estimates(model, prices) {
            return None;
        }
        // A team has no say in what a lent Secret costs.
        let model = self.base_model.as_deref().filter(|_| self.funding != Funding::Lent).unwrap_or(model);
        Some(prices.tables().ok()?.estimate(&self.site, model, purpose))
    }

    /// The provider's chat models that take tools, have a price and aren't deprecated, the cheapest first.
    pub fn current_models(&self, service: Option<&LlmService>) -> Vec<String> {
        let tables = service.and_then(|service| service.prices.tables().ok()).unwrap_or_default();
        let usage = Usage { input: 10_000, output: 1_000, ..Usage::default() };
        let ranked = tables.models(&self.site).filter_map(|(name, entry)| {
            let [tools, deprecation] = entry.json().pick(["supports_function_calling", "deprecation_date"]);
            if tools.raw() != b"true" || deprecation.is_set() || name.starts_with("ft:") {
                return None;
            }
            let Description { price, facts } = tables.describe(&self.site, name);
            let cost = price.filter(|_| facts.mode == Mode::Chat)?.0.cost(&usage, Options::default());
            // Free models come last, as most are experiments that have ended.
            Some((cost == 0, cost, name))
        });
        let ranked: BTreeSet<_> = ranked.collect();
        ranked.into_iter().map(|(.., name)| name.to_owned()).collect()
    }
}

fn describe(site: &Site, model: &str, base_model: Option<&str>, prices: &Prices) -> Description {
    let look_up = |tables: Tables<'_>| match base_model {
        Some(base) => tables.describe_base(site, base),
        None => tables.describe(site, model),
    };
    match prices.tables() {
        Ok(tables) => look_up(tables),
        // The built-in price may be the one that the operator meant to replace.
        Err(_) => Description { price: None, ..look_up(Tables::default()) },
    }
}

/// A target under a budget in dollars, whose one model has no built-in price.
#[derive(Debug, Clone)]
pub struct Unpriced {
    /// What to report unless the loaded table has a price.
    pub violation: Violation,
    site: Site,
    model: String,
    base_model: Option<Box<str>>,
}

impl Unpriced {
    pub(super) fn find(route: &ModelRoute, money: &TokenLimit, path: &str) -> Vec<Self> {
        let fixed = route
            .targets
            .iter()
            .filter(|target| target.has_one_model && target.written_price.is_none() && !target.is_free());
        let is_ceiling = money.budget.is_ceiling;
        let needs_none =
            |target: &Target| target.config.estimates_prices || target.known.is_some_and(|it| it.billing.states_cost);
        let fixed = fixed.filter(|target| is_ceiling || !needs_none(target));
        let found = fixed.filter_map(|target| {
            let model = target.base_model.as_deref().map_or_else(|| target.model_for(&route.name), Into::into);
            let base_model = target.base_model.clone();
            describe(&target.site, &model, base_model.as_deref(), &Prices::default()).price.is_none().then(|| {
                let others = if target.known.is_some() { " or a `baseModel`, or run `octeliumctl update prices`" } else { "" };
                let estimate = match (is_ceiling, target.config.estimates_prices) {
                    (false, _) => ". With `estimatePrices`, it is charged at an estimate",
                    (true, true) => ". A ceiling takes no estimate",
                    (true, false) => "",
                };
                let message = format!(
                    "no price is known for `{model}` at `{}`, and the budget `{}` needs one; give the target a `price`{others}{estimate}",
                    target.config.name, money.budget.plugin
                );
                Self { violation: Violation { path: path.to_owned(), message }, site: target.site.clone(), model: model.into(), base_model }
            })
        });
        found.collect()
    }

    /// Its violation, unless these tables have a price.
    pub fn violation_with(&self, prices: &Prices) -> Option<&Violation> {
        describe(&self.site, &self.model, self.base_model.as_deref(), prices).price.is_none().then_some(&self.violation)
    }
}

/// Parses US dollars.
pub(in crate::router) fn dollars(text: &str, path: String) -> Result<u64, Violation> {
    let message = "must be US dollars with at most 6 decimals, like 0.25";
    price::parse_dollars(text).ok_or_else(|| Violation { path, message: message.to_owned() })
}

pub(super) fn compile(block: &llm::Price, path: &str) -> Result<Price, Violation> {
    if *block == llm::Price::default() {
        return Err(Violation {
            path: path.to_owned(),
            message: "is empty; for a free model, write `input: 0`".to_owned(),
        });
    }
    let parsed =
        |member: &str, text: &str| (!text.is_empty()).then(|| dollars(text, format!("{path}.{member}"))).transpose();
    let rate = |member: &str, text: &str| {
        parsed(member, text).map_err(|error| Violation { message: error.message + ", for a million tokens", ..error })
    };
    // Rates are for a million units.
    let of_one = |amount: u64| amount.saturating_mul(1_000_000);
    let rates = [
        (Kind::Input, rate("input", &block.input)?),
        (Kind::Output, rate("output", &block.output)?),
        (Kind::CacheRead, rate("cacheRead", &block.cache_read)?),
        (Kind::CacheWrite, rate("cacheWrite", &block.cache_write)?),
        (Kind::AudioInput, rate("audioInput", &block.audio_input)?),
        (Kind::AudioOutput, rate("audioOutput", &block.audio_output)?),
        (Kind::Second, parsed("minute", &block.minute)?.map(|amount| of_one(amount) / 60)),
        (Kind::Character, parsed("characters", &block.characters)?),
        (Kind::Image, parsed("image", &block.image)?.map(of_one)),
        (Kind::Query, parsed("query", &block.query)?.map(of_one)),
    ];
    let rates = rates.into_iter().filter_map(|(kind, rate)| Some((kind, rate?)));
    Ok(Price::written(rates, parsed("request", &block.request)?))
}
