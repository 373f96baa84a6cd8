//! The rates that a listed price lacks for what a call has used. The catalog has a cautious stand-in for each.

use super::{Kind, Price, Rate, Search, entry::COPIED, quote::Bill};
use crate::{
    Media,
    catalog::{self, estimates},
};

/// Their names in `estimates.json` and in events.
const NAMES: [(&str, Kind); 10] = [
    ("audio input", Kind::AudioInput),
    ("cached audio input", Kind::AudioCacheRead),
    ("audio output", Kind::AudioOutput),
    ("image output", Kind::ImageOutput),
    ("video output", Kind::VideoOutput),
    ("web search", Kind::Search(Search::Medium)),
    ("map search", Kind::MapSearch),
    ("file search", Kind::FileSearch),
    ("page visit", Kind::PageVisit),
    ("container", Kind::Container),
];

/// The kind of rate that has this name.
pub(super) fn kind_named(name: &str) -> Option<Kind> {
    NAMES.into_iter().find_map(|(own, kind)| (own == name).then_some(kind))
}

impl Price {
    /// Whether it has the rate of this name.
    pub(super) fn states_named(&self, name: &str) -> bool {
        kind_named(name).is_some_and(|kind| self.states(kind))
    }

    fn states(&self, kind: Kind) -> bool {
        self.rates.iter().any(|rate| rate.kind == kind)
            || COPIED.into_iter().zip(self.is_as_text).any(|it| it == (kind, true))
    }
}

impl Bill<'_> {
    /// In the order of [`NAMES`].
    fn counts(&self) -> [u64; NAMES.len()] {
        let Self { usage, units, .. } = self;
        [
            usage.audio_input,
            usage.audio_cache_read,
            usage.audio_output,
            usage.image_output,
            usage.video_output,
            units.searches,
            units.map_searches,
            units.file_searches,
            units.page_visits,
            units.container_gigabytes,
        ]
    }

    /// Whether the price lacks a rate for the call.
    pub(super) fn misses_rates(&self, price: &Price) -> bool {
        self.counts().into_iter().fold(0, |all, count| all | count) > 0 && !self.stand_ins(price).is_empty()
    }

    /// The price with stand-ins for what it lacks, and their names; `None` if it lacks nothing.
    pub(super) fn filled(&self, price: &Price) -> Option<(Price, Vec<&'static str>)> {
        let (names, rates): (Vec<_>, Vec<_>) = self.stand_ins(price).into_iter().unzip();
        let current = (!names.is_empty()).then_some(price.at(self.unix))?;
        let filled = Price { rates: [&current.rates[..], &rates].concat(), periods: Vec::new(), ..current.clone() };
        Some((Price { basis: price.basis, ..filled }, names))
    }

    /// The table's key for a rate that may apply to the call, in a unit that no response reports.
    pub(super) fn uncounted_rate(&self, price: &Price) -> Option<&'static str> {
        price.uncounted.filter(|_| self.quote.prompt.unsized_input.is_some() || !price.charges(Kind::Input))
    }

    #[cold]
    fn stand_ins(&self, price: &Price) -> Vec<(&'static str, Rate)> {
        let used = NAMES.into_iter().zip(self.counts()).filter(|(_, count)| *count > 0);
        used.filter_map(|((name, kind), _)| Some((name, self.stand_in(price.at(self.unix), name, kind)?))).collect()
    }

    fn stand_in(&self, price: &Price, name: &str, kind: Kind) -> Option<Rate> {
        let is_search = matches!(kind, Kind::Search(_));
        if price.states(kind) || is_search && price.states(Kind::Search(self.options.search)) {
            return None;
        }
        let missing = &estimates().missing_rates[name];
        let provider = self.quote.provider.map(|provider| provider.name.as_str());
        let model = format!("{}/{}", provider.unwrap_or_default(), self.quote.model).to_ascii_lowercase();
        if missing.except.iter().any(|pattern| catalog::matches(pattern, &model)) {
            return None;
        }

        let most = (missing.rate * 1e12).round() as u64;
        let Some(factor) = missing.factor else {
            // At an unknown server, the operator has said whose model it is, and so whose fees apply.
            return provider.map(|_| Rate::new(kind, most));
        };
        // An operator's rates for text stand for media too, and so do those of a model that is only for media.
        let is_mixed = matches!(self.quote.prompt.media, None | Some(Media::Voice));
        let as_text = price.rate(kind, self.usage.input, self.options);
        let amount = as_text.saturating_mul(factor).min(most).max(as_text);
        (is_mixed && !price.is_fixed && as_text > 0).then(|| Rate::new(kind, amount))
    }
}
