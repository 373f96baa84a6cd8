//! The other operations that a server may take a request for. Servers route more than their documents say: Gitea lets parameters
//! span slashes, Django REST framework and Rails ignore a suffix such as `.json`, and many let a header override the method.

use http::Method;
use percent_encoding::percent_decode_str;

use crate::{
    Document, Head,
    operation::{decode, pairs},
    template::{Segment, trim},
};

/// A longer list of candidates is incomplete.
pub const CANDIDATES_MAX: usize = 32;
/// Other suffixes are taken for part of a parameter's value.
const FORMATS: [&str; 6] = ["json", "api", "xml", "yaml", "csv", "html"];
const OVERRIDE_HEADERS: [&str; 3] = ["x-http-method-override", "x-http-method", "x-method-override"];
static METHODS: [Method; 8] = [
    Method::GET,
    Method::HEAD,
    Method::POST,
    Method::PUT,
    Method::PATCH,
    Method::DELETE,
    Method::OPTIONS,
    Method::TRACE,
];

/// An operation that a server may take a request for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    /// Its index.
    pub operation: usize,
    /// The request's escaped path as the document would spell it, from which the parameters can be read.
    pub path: String,
    /// Whether it is likelier than what the document says.
    pub is_likely: bool,
}

impl Document {
    /// A cheap test that most requests pass, and that means that there are no [`Self::candidates`].
    pub fn is_certain(&self, head: &Head<'_>, found: usize) -> bool {
        let operation = &self.operations()[found];
        operation.variant.is_none()
            && !head.path.bytes().any(|byte| matches!(byte, b'.' | b'%'))
            && trim(head.path).1 == operation.template.has_final_slash
            && !operation.template.segments.iter().any(Segment::is_mixed)
            && overrides(head).is_empty()
    }

    /// What a server may take a request with its `own` method for, other than the operation that was `found`. The likeliest is the last.
    pub fn candidates(&self, own: &Method, head: &Head<'_>, found: Option<usize>) -> Vec<Candidate> {
        let mut search = Search { document: self, head, found, all: Vec::new() };
        let decoded = head.path.replace("%2F", "/").replace("%2f", "/");
        let paths = [head.path].into_iter().chain((decoded != head.path).then_some(&*decoded));
        for method in overrides(head).into_iter().filter(|other| *other != own).chain([own]) {
            paths.clone().for_each(|path| search.at(method, path, method == own));
        }
        search.all.sort_by_key(|candidate| candidate.is_likely);
        search.all
    }
}

fn method_named(name: &[u8]) -> Option<&'static Method> {
    METHODS.iter().find(|method| method.as_str().as_bytes().eq_ignore_ascii_case(name.trim_ascii()))
}

/// The methods that the request asks for in place of its own.
fn overrides(head: &Head<'_>) -> Vec<&'static Method> {
    let mut all = Vec::new();
    let mut add = |list: &[u8]| {
        for method in list.split(|byte| *byte == b',').filter_map(method_named) {
            all.extend((!all.contains(&method)).then_some(method));
        }
    };
    OVERRIDE_HEADERS.into_iter().flat_map(head.headers).for_each(&mut add);
    // PHP reads a dot in a name as `_`.
    let is_override = |name: &str| ["_method", ".method"].iter().any(|it| it.eq_ignore_ascii_case(name.trim_start()));
    for (_, value) in head.query.into_iter().flat_map(pairs).filter(|(name, _)| is_override(name)) {
        add(decode(value).unwrap_or_default().as_bytes());
    }
    all
}

/// The path before the last dot of its last segment, and whether one of [`FORMATS`] follows.
fn without_suffix(path: &str) -> Option<(&str, bool)> {
    let path = trim(path).0;
    let dot = [".", "%2E", "%2e"].into_iter().filter_map(|dot| path.rfind(dot)).max()?;
    let suffix = percent_decode_str(&path[dot..]).decode_utf8_lossy();
    let is_format = FORMATS.iter().any(|format| format.eq_ignore_ascii_case(&suffix[1..]));
    (!suffix.contains('/')).then_some((&path[..dot], is_format))
}

struct Search<'s, 'a> {
    document: &'s Document,
    head: &'s Head<'a>,
    found: Option<usize>,
    all: Vec<Candidate>,
}

impl Search<'_, '_> {
    fn at(&mut self, method: &Method, path: &str, is_own_method: bool) {
        let (document, suffix) = (self.document, without_suffix(path));
        let Ok(index) = document.find(method, path) else { return self.at_unknown(method, path) };
        let (operations, template) = (document.operations(), &document.operations()[index].template);
        self.add(index, path);
        // A server may ignore the final slash and not the letter case.
        if trim(path).1 != template.has_final_slash {
            self.matches(method, trim(path).0).into_iter().for_each(|other| self.add(other, path));
        }
        // Where `{sha}.{type}` has only some types, `v1.0` goes to `{sha}`.
        let is_unfit = || {
            let checked = operations[index].check_head(&Head { path, query: None, headers: &|_| Vec::new() });
            checked.is_err_and(|mismatch| mismatch.field.starts_with("path"))
        };
        if template.segments.iter().any(Segment::is_mixed) && is_unfit() {
            let next = document.routes.first(operations, method, path, &|other| other != index);
            next.into_iter().for_each(|next| self.add(next, path));
        }
        let ends_in_value = template.segments.last().is_some_and(Segment::is_bare);
        let Some((stem, is_format)) = suffix.filter(|(stem, _)| ends_in_value && !stem.ends_with('/')) else { return };
        let is_file = template.multi == Some(template.segments.len() - 1);
        for other in self.matches(method, stem).into_iter().filter(|other| *other != index || is_format && !is_file) {
            for variant in document.possible_variants(other, self.head) {
                self.push(variant, stem, is_format && is_own_method);
            }
        }
    }

    fn at_unknown(&mut self, method: &Method, path: &str) {
        // An operation with its own `servers` may be served beside the others too.
        let (usual, own) = self.document.prefixes();
        for moved in own.iter().filter_map(|prefix| Some([prefix, path.strip_prefix(usual)?].concat())) {
            self.matches(method, trim(&moved).0).into_iter().for_each(|index| self.add(index, &moved));
        }
        let Some((stem, is_format)) = without_suffix(path) else { return self.add_spanning(method, path) };
        let matches = self.matches(method, trim(stem).0);
        if matches.is_empty() || !is_format {
            self.add_spanning(method, path);
        }
        if matches.is_empty() && is_format {
            self.add_spanning(method, stem);
        }
        matches.into_iter().for_each(|index| self.add(index, stem));
    }

    /// What a path without a final slash is to servers that ignore letter case, and to those that don't.
    fn matches(&self, method: &Method, path: &str) -> Vec<usize> {
        let (routes, all, slashed) = (&self.document.routes, self.document.operations(), format!("{path}/"));
        let is_exact = |at: usize| all[at].template.is_exact(path) || all[at].template.is_exact(&slashed);
        [routes.first(all, method, path, &|_| true), routes.first(all, method, path, &is_exact)]
            .into_iter()
            .flatten()
            .collect()
    }

    fn add_spanning(&mut self, method: &Method, path: &str) {
        let all = self.document.operations();
        for (index, span) in self.document.routes.spanning(all, method, path) {
            // `/projects/a%2Fb/issues` isn't the project `a/b/issues`.
            let is_parent = self.found.is_some_and(|found| {
                let (own, of_found) = (&all[index].template.segments, &all[found].template.segments);
                all[index].method == all[found].method
                    && own.len() <= of_found.len()
                    && own.iter().zip(of_found).all(|(one, other)| one.texts == other.texts)
            });
            if !is_parent && !self.all.iter().any(|known| known.operation == index) {
                let value = path[span.clone()].replace('/', "%2F");
                self.add(index, &[&path[..span.start], &value, &path[span.end..]].concat());
            }
        }
    }

    fn add(&mut self, index: usize, path: &str) {
        for variant in self.document.possible_variants(index, self.head) {
            if Some(variant) != self.found {
                self.push(variant, path, false);
            }
        }
    }

    fn push(&mut self, operation: usize, path: &str, is_likely: bool) {
        let is_known = |known: &Candidate| known.operation == operation && known.path == path;
        if self.all.len() <= CANDIDATES_MAX && !self.all.iter().any(is_known) {
            self.all.push(Candidate { operation, path: path.to_owned(), is_likely: is_likely || self.found.is_none() });
        }
    }
}
