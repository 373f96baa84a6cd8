//! Selectors choose requests by the names of what they ask for. Requirements and shares have a selector's lists as fields of their own,
//! and a condition has them under `select`.

use serde_json::Value;

use crate::core::{Requirement, Selector, namespace::spec::team::SharedService};

/// The most names in one list.
pub const NAMES_MAX: usize = 100;

/// One of a selector's lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs, reason = "the fields of `Selector`")]
pub enum List {
    Models,
    Tools,
    Operations,
    Hosts,
    Paths,
    Methods,
}

impl List {
    /// Its field in a manifest.
    pub fn field(self) -> &'static str {
        match self {
            Self::Models => "models",
            Self::Tools => "tools",
            Self::Operations => "operations",
            Self::Hosts => "hosts",
            Self::Paths => "paths",
            Self::Methods => "methods",
        }
    }

    /// What one of its names stands for.
    pub fn noun(self) -> &'static str {
        self.field().trim_end_matches('s')
    }

    /// Whether it names what is called. A request is for only one such thing, so these lists are alternatives.
    pub fn is_callee(self) -> bool {
        matches!(self, Self::Models | Self::Tools | Self::Operations)
    }

    /// The list with these names as people write it in YAML, such as `models: [big]`.
    pub fn written(self, names: &[&str]) -> String {
        let is_plain = |name: &str| {
            name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '/')
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte))
        };
        let quoted = |name: &&str| if is_plain(name) { (*name).to_owned() } else { Value::from(*name).to_string() };
        format!("{}: [{}]", self.field(), Vec::from_iter(names.iter().map(quoted)).join(", "))
    }
}

/// A message with the lists of a selector.
pub trait Selects {
    /// In the order of [`List`].
    fn all_lists(&self) -> [&[String]; 6];

    /// The lists that aren't empty.
    fn lists(&self) -> impl Iterator<Item = (List, &[String])> + Clone {
        let kinds = [List::Models, List::Tools, List::Operations, List::Hosts, List::Paths, List::Methods];
        kinds.into_iter().zip(self.all_lists()).filter(|(_, names)| !names.is_empty())
    }

    /// A copy of its lists.
    fn selector(&self) -> Selector {
        let [models, tools, operations, hosts, paths, methods] = self.all_lists().map(<[String]>::to_vec);
        Selector { models, tools, operations, hosts, paths, methods }
    }

    /// Whether it lists nothing, and so chooses every request.
    fn selects_all(&self) -> bool {
        self.lists().next().is_none()
    }

    /// What it chooses as a clause, such as `the tool is send and the method is POST`. Each name stands between `quote`s.
    fn words(&self, quote: &str) -> String {
        let clause = |(list, names): (List, &[String])| {
            let verb = if list == List::Paths { "is under" } else { "is" };
            format!("the {} {verb} {quote}{}{quote}", list.noun(), names.join(&format!("{quote} or {quote}")))
        };
        let callees = Vec::from_iter(self.lists().filter(|(list, _)| list.is_callee()).map(clause)).join(" or ");
        let others = self.lists().filter(|(list, _)| !list.is_callee()).map(clause);
        Vec::from_iter([callees].into_iter().filter(|text| !text.is_empty()).chain(others)).join(" and ")
    }
}

macro_rules! selects {
    ($($message:ty),*) => {
        $(impl Selects for $message {
            fn all_lists(&self) -> [&[String]; 6] {
                [&self.models, &self.tools, &self.operations, &self.hosts, &self.paths, &self.methods]
            }
        })*
    };
}

selects!(Selector, Requirement, SharedService);
