//! What a model's name says about it, so that one which no table has yet is treated like its newest relatives.
//!
//! The rules are the `families` of the catalog's `rules.json`. `docs/src/details/catalog.md` describes them.

use std::ops::Range;

use super::Parameters;
use crate::{
    catalog::{self, Feature},
    json::Json,
    model::rules::texts,
};

/// Major and minor.
type Version = (u8, u8);
const NEWEST: Version = (u8::MAX, 0);
const BEYOND: Version = (u8::MAX, u8::MAX);

/// All families. A name belongs to the first that has a rule for it.
#[derive(Debug, Clone, Default)]
pub(in crate::model) struct Families(Vec<Family>);

#[derive(Debug, Clone)]
struct Family {
    name: Box<str>,
    /// Patterns of its models' names.
    models: Vec<Box<str>>,
    /// The version follows the first of these that a name has. A `*` at the end skips to the next digit.
    version_after: Vec<Box<str>>,
    /// Whether a name without a version stands for the newest, even without `latest`.
    is_newest_by_default: bool,
    /// Later rules overrule earlier ones.
    rules: Vec<Rule>,
}

/// Each of its conditions must hold. An empty list is no condition.
#[derive(Debug, Clone, Default)]
struct Rule {
    versions: Option<Range<Version>>,
    models: Vec<Box<str>>,
    except: Vec<Box<str>>,
    words: Vec<Box<str>>,
    settings: Vec<Setting>,
}

#[derive(Debug, Clone)]
enum Setting {
    Feature(Feature, bool),
    Flag(fn(&mut Parameters, bool), bool),
    Efforts(Vec<Box<str>>),
    OutputAssumed(u32),
}

/// A model's name, as its family reads it.
struct Name<'a> {
    whole: &'a str,
    /// What follows the family's own part.
    rest: &'a str,
    version: Option<Version>,
}

impl Families {
    /// Adds families. The rules of one whose name is known come after those that it has.
    pub fn add(&mut self, families: Json<'_>) {
        for added in families.items().filter_map(Family::read) {
            match self.0.iter_mut().find(|known| known.name == added.name) {
                Some(known) => known.rules.extend(added.rules),
                None => self.0.push(added),
            }
        }
    }

    pub(super) fn parameters(&self, name: &str) -> Option<Parameters> {
        let name = name.rsplit('/').next()?;
        // What follows the base of a fine-tuned model is its owner's choice.
        let name = name.strip_prefix("ft:").and_then(|name| name.split(':').next()).unwrap_or(name);
        self.0.iter().filter(|family| matches_any(&family.models, name)).find_map(|family| family.parameters(name))
    }
}

impl Family {
    fn read(family: Json<'_>) -> Option<Self> {
        let [name, models, version_after, is_newest, rules] =
            family.pick(["name", "models", "versionAfter", "isNewestByDefault", "rules"]);
        Some(Self {
            name: name.text()?.into(),
            models: texts(models),
            version_after: texts(version_after),
            is_newest_by_default: is_newest.raw() == b"true",
            rules: rules.items().filter_map(Rule::read).collect(),
        })
    }

    fn parameters(&self, name: &str) -> Option<Parameters> {
        let name = self.parse(name);
        let mut found = None;
        for rule in self.rules.iter().filter(|rule| rule.applies(&name)) {
            let parameters = found.get_or_insert_default();
            rule.settings.iter().for_each(|setting| setting.apply(parameters));
        }
        found
    }

    fn parse<'a>(&self, whole: &'a str) -> Name<'a> {
        let found = self.version_after.iter().find_map(|start| {
            let (_, rest) = whole.split_once(start.trim_end_matches('*'))?;
            let skips = start.ends_with('*');
            Some((rest, version(rest.trim_start_matches(|sign: char| skips && !sign.is_ascii_digit()))))
        });
        let (rest, version) = found.unwrap_or((whole, None));
        let is_newest = self.is_newest_by_default || has_word(rest, "latest");
        Name { whole, rest, version: version.or(is_newest.then_some(NEWEST)) }
    }
}

impl Rule {
    /// `None` if a condition isn't understood, since the rule would hold for too many models without it.
    fn read(written: Json<'_>) -> Option<Self> {
        let list = |value: Json<'_>| Some(texts(value)).filter(|list| !list.is_empty());
        let mut rule = Self::default();
        for member in written.members() {
            let value = member.value;
            match &*member.key {
                b"from" => rule.versions.get_or_insert((0, 0)..BEYOND).start = version(&value.text()?)?,
                b"before" => rule.versions.get_or_insert((0, 0)..BEYOND).end = version(&value.text()?)?,
                b"models" => rule.models = list(value)?,
                b"except" => rule.except = list(value)?,
                b"words" => rule.words = list(value)?,
                b"set" => rule.settings = value.members().filter_map(|it| Setting::read(&it.key, it.value)).collect(),
                b"source" => {}
                _ => return None,
            }
        }
        (!rule.settings.is_empty()).then_some(rule)
    }

    fn applies(&self, name: &Name<'_>) -> bool {
        self.versions.as_ref().is_none_or(|versions| name.version.is_some_and(|own| versions.contains(&own)))
            && (self.models.is_empty() || matches_any(&self.models, name.whole))
            && !matches_any(&self.except, name.whole)
            && (self.words.is_empty() || self.words.iter().any(|word| has_word(name.rest, word)))
    }
}

impl Setting {
    fn read(key: &[u8], value: Json<'_>) -> Option<Self> {
        let key = str::from_utf8(key).ok()?;
        let set: fn(&mut Parameters, bool) = match key {
            "efforts" => return value.is_array().then(|| Self::Efforts(texts(value))),
            "outputTokens" => return Some(Self::OutputAssumed(value.count()?.try_into().ok()?)),
            "isClaude" => |model, is| model.is_claude = is,
            "isGpt" => |model, is| model.is_gpt = is,
            "needsResponses" => |model, is| model.needs_responses = is,
            "needsResponsesForTools" => |model, is| model.needs_responses_for_tools = is,
            "reasonsByDefault" => |model, is| model.reasons_by_default = is,
            "canSkipReasoning" => |model, is| model.can_skip_reasoning = Some(is),
            _ => return Some(Self::Feature(serde_json::from_value(key.into()).ok()?, boolean(value)?)),
        };
        Some(Self::Flag(set, boolean(value)?))
    }

    fn apply(&self, parameters: &mut Parameters) {
        match self {
            Self::Feature(feature, has) => parameters.set(*feature, *has),
            Self::Flag(set, is) => set(parameters, *is),
            Self::Efforts(efforts) => parameters.set_efforts(efforts),
            Self::OutputAssumed(tokens) => parameters.output_assumed = *tokens,
        }
    }
}

fn boolean(value: Json<'_>) -> Option<bool> {
    serde_json::from_slice(value.raw()).ok()
}

/// The version with which a text begins, as in `4-5` or `4.5`. A date is no minor version, and Azure's `35` is 3.5.
fn version(text: &str) -> Option<Version> {
    let mut numbers = text.split(|sign: char| !sign.is_ascii_digit());
    let major: u8 = numbers.next()?.parse().ok()?;
    let minor = numbers.next().filter(|minor| minor.len() <= 2).and_then(|minor| minor.parse().ok());
    Some(if major > 29 { (major / 10, major % 10) } else { (major, minor.unwrap_or(0)) })
}

fn has_word(name: &str, word: &str) -> bool {
    name.split(['-', ':', '@']).any(|own| own == word)
}

fn matches_any(patterns: &[Box<str>], name: &str) -> bool {
    patterns.iter().any(|pattern| catalog::matches(pattern, name))
}
