//! An operator's own regular expression. Its automaton says exactly whether the end of a text could still become a match.

use std::{ops::Range, sync::Arc};

use regex_automata::{
    Anchored, Input, MatchKind,
    hybrid::{
        dfa::{self, DFA},
        regex::{Cache, Regex},
    },
    nfa::thompson,
    util::{pool::Pool, prefilter::Prefilter, syntax},
};

use crate::Error;

/// For its compiled form, and for the states that each thread keeps.
const BYTES_MAX: usize = 1 << 20;
const TOO_COSTLY: Error = Error::Unreadable("a regular expression needs too long for this text");

pub(crate) struct Expression {
    regex: Arc<Regex>,
    caches: Pool<Cache, Box<dyn Fn() -> Cache + Send + Sync>>,
}

/// The steps that expressions may still take. One search is linear, but some expressions read far beyond each match.
pub(crate) struct Steps(pub usize);

impl Steps {
    fn spend(&mut self, steps: usize) -> Result<(), Error> {
        self.0 = self.0.checked_sub(steps).ok_or(TOO_COSTLY)?;
        Ok(())
    }
}

impl Expression {
    pub fn new(text: &str) -> Result<Self, String> {
        let parsed = syntax::parse(text).map_err(|error| error.to_string())?;
        if parsed.properties().minimum_len() == Some(0) {
            return Err("it matches the empty text".to_owned());
        }
        let prefilter = Prefilter::from_hir_prefix(MatchKind::LeftmostFirst, &parsed).filter(Prefilter::is_fast);
        // It gives up where it would have to make a new state for most bytes.
        let states = DFA::config().cache_capacity(BYTES_MAX).minimum_cache_clear_count(Some(8));
        let regex = Regex::builder()
            .thompson(thompson::Config::new().nfa_size_limit(Some(BYTES_MAX)))
            .dfa(states.minimum_bytes_per_state(Some(10)).prefilter(prefilter))
            .build(text);
        let regex = Arc::new(regex.map_err(|error| error.to_string())?);
        let shared = regex.clone();
        Ok(Self { regex, caches: Pool::new(Box::new(move || shared.create_cache())) })
    }

    /// The next match from `from` on, or else the position before which none begins.
    pub fn next(
        &self,
        text: &str,
        from: usize,
        is_last: bool,
        steps: &mut Steps,
    ) -> Result<Result<Range<usize>, usize>, Error> {
        let mut cache = self.caches.get();
        let found = match is_last {
            true => self.search(&mut cache, text, from, steps),
            false => self.probe(cache.forward_mut(), text, from, steps),
        };
        // One that has given up would do so for the next caller too.
        found.inspect_err(|_| cache.reset(&self.regex))
    }

    fn search(
        &self,
        cache: &mut Cache,
        text: &str,
        from: usize,
        steps: &mut Steps,
    ) -> Result<Result<Range<usize>, usize>, Error> {
        let read = |cache: &mut Cache| (cache.forward().clear_count(), cache.forward().search_total_len());
        let before = read(cache);
        let found = self.regex.try_search(cache, &Input::new(text).range(from..)).map_err(|_| TOO_COSTLY)?;
        let after = read(cache);
        // A cache that is cleared forgets its count.
        steps.spend(if before.0 == after.0 { after.1 - before.1 } else { text.len() - from })?;
        Ok(found.map(|found| found.range()).ok_or(text.len()))
    }

    /// Tries each position in turn, as far as the automaton lives.
    fn probe(
        &self,
        cache: &mut dfa::Cache,
        text: &str,
        from: usize,
        steps: &mut Steps,
    ) -> Result<Result<Range<usize>, usize>, Error> {
        let automaton = self.regex.forward();
        for start in (from..text.len()).filter(|start| text.is_char_boundary(*start)) {
            let input = Input::new(text).range(start..).anchored(Anchored::Yes);
            let mut state = automaton.start_state_forward(cache, &input).map_err(|_| TOO_COSTLY)?;
            let (mut at, mut end) = (start, None);
            cache.search_start(start);
            while !state.is_dead() && at < text.len() {
                state = automaton.next_state(cache, state, text.as_bytes()[at]).map_err(|_| TOO_COSTLY)?;
                // A state reports the match that has ended before its byte.
                end = if state.is_match() { Some(at) } else { end };
                at += 1;
            }
            cache.search_finish(at);
            steps.spend(at - start)?;
            match (state.is_dead(), end) {
                (false, _) => return Ok(Err(start)),
                (true, Some(end)) => return Ok(Ok(start..end)),
                (true, None) => {}
            }
        }
        Ok(Err(text.len()))
    }
}
