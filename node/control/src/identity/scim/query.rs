//! A call's parameters: filter, page and the choice of attributes (RFC 7644 §3.4.2 and §3.9).

use serde_json::{Value, json};

use super::{
    Fault,
    filter::{self, Comparison, Path},
};

pub(super) const PAGE_MAX: usize = 1000;
const PAGE_DEFAULT: usize = 100;
const ATTRIBUTES_MAX: usize = 100;

#[derive(Default)]
pub(super) struct Query {
    pub filter: Vec<Comparison>,
    /// How many results come before the page.
    pub skipped: usize,
    pub count: usize,
    pub attributes: Vec<Path>,
    excluded: Vec<Path>,
}

impl Query {
    pub fn parse(text: &str) -> Result<Self, Fault> {
        let mut query = Self { count: PAGE_DEFAULT, ..Self::default() };
        for (name, value) in url::form_urlencoded::parse(text.as_bytes()).filter(|(_, value)| !value.is_empty()) {
            // A negative number counts as 0.
            let number = || match value.parse::<i64>() {
                Ok(number) => Ok(usize::try_from(number).unwrap_or(0)),
                Err(_) => Err(Fault::invalid("`startIndex` and `count` must be whole numbers")),
            };
            let paths = || match value.split(',').count() {
                ..=ATTRIBUTES_MAX => value.split(',').map(filter::path).collect::<Result<Vec<_>, _>>(),
                _ => Err(Fault::invalid(format!("a call can name at most {ATTRIBUTES_MAX} attributes"))),
            };
            match name.to_ascii_lowercase().as_str() {
                "filter" => query.filter = filter::parse(&value)?,
                "startindex" => query.skipped = number()?.saturating_sub(1),
                "count" => query.count = number()?.min(PAGE_MAX),
                "attributes" => query.attributes = paths()?,
                "excludedattributes" => query.excluded = paths()?,
                _ => {}
            }
        }
        Ok(query)
    }

    /// The first of these attributes whose value the filter fixes, with that value.
    ///
    /// # Errors
    /// If there is none, since the filter would then need a look at everyone.
    pub fn key(&self, indexed: &[&'static str]) -> Result<(&'static str, &str), Fault> {
        let found = indexed.iter().find_map(|name| {
            let mut named = self.filter.iter().filter(|one| one.attribute.eq_ignore_ascii_case(name));
            Some((*name, named.find_map(Comparison::value)?))
        });
        found.ok_or_else(|| {
            Fault::bad("invalidFilter", format!("the filter must compare one of {}", indexed.join(", ")))
        })
    }

    pub fn admits(&self, resource: &Value) -> bool {
        self.filter.iter().all(|comparison| comparison.holds(resource))
    }

    /// Whether the response has this attribute, or with a `sub` that part of it.
    pub fn wants(&self, attribute: &str, sub: &str) -> bool {
        let is_named = |path: &&Path| path.attribute.eq_ignore_ascii_case(attribute);
        let covers = |path: &Path| path.sub.is_empty() || path.sub.eq_ignore_ascii_case(sub);
        let is_listed = self.attributes.iter().filter(is_named).any(|path| sub.is_empty() || covers(path));
        matches!(attribute, "id" | "schemas")
            || (is_listed || self.attributes.is_empty()) && !self.excluded.iter().filter(is_named).any(covers)
    }

    /// Leaves the attributes that are wanted.
    pub fn select(&self, mut resource: Value) -> Value {
        let Value::Object(members) = &mut resource else { return resource };
        members.retain(|name, _| self.wants(name, ""));
        for (name, value) in members {
            let values = match value {
                Value::Array(all) => all.as_mut_slice(),
                one => std::slice::from_mut(one),
            };
            for parts in values.iter_mut().filter_map(Value::as_object_mut) {
                parts.retain(|sub, _| self.wants(name, sub));
            }
        }
        resource
    }
}

/// A `ListResponse`.
pub(super) fn list(page: Vec<Value>, skipped: usize, total: usize) -> Value {
    let schemas = ["urn:ietf:params:scim:api:messages:2.0:ListResponse"];
    let mut list =
        json!({ "schemas": schemas, "totalResults": total, "startIndex": skipped + 1, "itemsPerPage": page.len() });
    list["Resources"] = page.into();
    list
}
