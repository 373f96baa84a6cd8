//! The warnings that this node has given, for its metrics.

use std::collections::VecDeque;

/// Each is a series of a metric, and each key may have a Budget of its own.
const WARNINGS_MAX: usize = 2_000;

/// A percentage of `warnAt` that was crossed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Warning {
    /// The name of the Service.
    pub service: String,
    /// The name of the plugin.
    pub plugin: String,
    /// The percentage.
    pub percent: u8,
}

/// How often each warning was given. Those that were given longest ago make room, since alerts read the new ones.
#[derive(Default)]
pub(super) struct Warnings(VecDeque<(Warning, u64)>);

impl Warnings {
    pub(super) fn add(&mut self, warning: Warning) {
        let position = self.0.iter().position(|(known, _)| *known == warning);
        let earlier = position.and_then(|position| self.0.remove(position)).map_or(0, |(_, count)| count);

        if self.0.len() == WARNINGS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((warning, earlier + 1));
    }

    pub(super) fn counts(&self) -> impl Iterator<Item = &(Warning, u64)> {
        self.0.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_key(number: usize) -> Warning {
        Warning { service: String::new(), plugin: format!("key-{number}"), percent: 80 }
    }

    #[test]
    fn the_warning_that_was_given_longest_ago_makes_room() {
        let mut warnings = Warnings::default();
        for number in (0..WARNINGS_MAX).chain([0, WARNINGS_MAX]) {
            warnings.add(of_key(number));
        }

        let count = |number| warnings.counts().find(|(it, _)| *it == of_key(number)).map(|(_, count)| *count);
        assert_eq!([0, 1, 2, WARNINGS_MAX].map(count), [Some(2), None, Some(1), Some(1)]);
        assert_eq!(warnings.counts().count(), WARNINGS_MAX);
    }
}
