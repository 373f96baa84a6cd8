//! Finds a parameter's texts in a request, by its `style` and `explode`.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;
use serde_json::{Value, value::RawValue};
use smallvec::SmallVec;

use super::{
    Head, Operation,
    fields::{Field, Fields, decode, pairs, split_key},
};
use crate::{
    Mismatch, MismatchKind, Tolerance,
    graph::{Checker, Id, Rule, types},
    mismatch::Flaw,
    tape::{Item, Json, TWICE, Tape},
    template::Captures,
};

/// Keeps a comma apart from `%2C` while both are decoded: ASCII's unit separator.
const PLAIN_COMMA: char = '\u{1f}';
const PLAIN_COMMA_ESCAPED: &str = "%1F";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place {
    Path,
    Query,
    Header,
    Cookie,
}

impl Place {
    pub const ALL: [Self; 4] = [Self::Path, Self::Query, Self::Header, Self::Cookie];

    pub fn name(self) -> &'static str {
        ["path", "query", "header", "cookie"][self as usize]
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Style {
    Simple,
    Label,
    Matrix,
    Form,
    Space,
    Pipe,
    Deep,
    /// `content` with a media type of JSON.
    Json,
}

impl Style {
    /// What stands between the elements of a list within one text.
    pub fn delimiter(self, is_exploded: bool) -> Option<char> {
        match (self, is_exploded) {
            (Self::Label, true) => Some('.'),
            (Self::Simple, _) | (Self::Label | Self::Matrix | Self::Form, false) => Some(','),
            (Self::Space, false) => Some(' '),
            (Self::Pipe, false) => Some('|'),
            _ => None,
        }
    }
}

pub(crate) struct Parameter {
    pub name: String,
    /// The name, in lower case for a header.
    pub key: String,
    pub place: Place,
    pub style: Style,
    pub is_exploded: bool,
    pub is_required: bool,
    /// Whether the document requires it, even if the gateway supplies it.
    pub is_declared_required: bool,
    /// `allowEmptyValue`: an empty value counts as none.
    pub allows_empty: bool,
    /// `x-multi-segment`.
    pub is_multi: bool,
    pub schema: Id,
    pub description: String,
    pub example: Option<Box<RawValue>>,
}

/// Decoded names with their escaped values.
type Pairs<'a> = SmallVec<(Cow<'a, str>, &'a str), 8>;
/// Decoded texts, each with the keys that lead to it within the parameter.
type Texts<'r> = SmallVec<(&'r str, Cow<'r, str>), 2>;

/// A head, split once for all parameters.
pub(super) struct Request<'r, 'a> {
    operation: &'r Operation,
    head: &'r Head<'a>,
    captures: Captures<'r, 'a>,
    query: Pairs<'a>,
    cookies: Vec<(Cow<'a, str>, &'a [u8])>,
    pub bytes: usize,
}

impl<'r, 'a> Request<'r, 'a> {
    pub fn of(operation: &'r Operation, head: &'r Head<'a>) -> Self {
        let has = |place| operation.parameters.iter().any(|parameter| parameter.place == place);
        let query = head.query.filter(|_| has(Place::Query)).unwrap_or_default();
        let lines = if has(Place::Cookie) { (head.headers)("cookie") } else { Vec::new() };
        let cookies = lines.into_iter().flat_map(|line| line.split(|byte| *byte == b';')).filter_map(|cookie| {
            let (name, value) = cookie.split_at(cookie.iter().position(|byte| *byte == b'=')?);
            let value = value[1..].trim_ascii();
            let value = value.strip_prefix(b"\"").and_then(|value| value.strip_suffix(b"\"")).unwrap_or(value);
            Some((String::from_utf8_lossy(name.trim_ascii()), value))
        });
        Self {
            operation,
            head,
            captures: if has(Place::Path) { operation.template.captures(head.path) } else { Captures::new() },
            query: pairs(query).collect(),
            cookies: cookies.collect(),
            bytes: head.path.len() + query.len(),
        }
    }
}

fn utf_8(bytes: &[u8]) -> Result<&str, Flaw> {
    str::from_utf8(bytes).map_err(|_| Flaw::new("must be UTF-8"))
}

impl Parameter {
    pub fn mismatch(&self, flaw: Flaw) -> Mismatch {
        flaw.within(&self.key).of(self.place.name(), MismatchKind::Parameter)
    }

    #[inline]
    pub(super) fn check(
        &self,
        request: &Request<'_, '_>,
        checker: &mut Checker<'_>,
        tolerance: &Tolerance,
    ) -> Result<(), Flaw> {
        match self.judge(request, ',', checker, tolerance) {
            Ok(()) => Ok(()),
            Err(flaw) => self.check_again(request, checker, tolerance, flaw),
        }
    }

    fn judge(
        &self,
        request: &Request<'_, '_>,
        comma: char,
        checker: &mut Checker<'_>,
        tolerance: &Tolerance,
    ) -> Result<(), Flaw> {
        let verdict = self.read(request, comma, checker, |checker, value| {
            checker.judge_with(self.schema, value, tolerance.is_lenient, tolerance.within(self.place.name(), &self.key))
        })?;
        // S3 requires names without values, such as `?acl`.
        let is_named = || self.allows_empty && request.query.iter().any(|(name, _)| *name == self.name);
        verdict.unwrap_or_else(|| if self.is_required && !is_named() { Err(Flaw::new("is required")) } else { Ok(()) })
    }

    #[cold]
    fn check_again(
        &self,
        request: &Request<'_, '_>,
        checker: &mut Checker<'_>,
        tolerance: &Tolerance,
        flaw: Flaw,
    ) -> Result<(), Flaw> {
        if tolerance.excepts(self.place.name(), &self.key) || self.fits_as_http_date(request, checker) {
            return Ok(());
        }
        let graph = checker.graph;
        let node = &graph[self.schema];
        if tolerance.is_lenient {
            let texts = self.texts(request, node.possible)?;
            let is_blank = !self.is_required && matches!(&texts[..], [("", text)] if text.is_empty());
            // Kubernetes describes lists such as `command` as one string. It puts `uniqueItems` on every parameter.
            let is_any_text =
                node.possible == types::STRING && node.rules.iter().all(|rule| matches!(rule, Rule::Unique));
            if is_blank || is_any_text && self.place == Place::Query && texts.len() > 1 {
                return Ok(());
            }
        }
        let again = |request: &Request<'_, '_>| {
            // Otherwise any list whose commas are all escaped would pass as one item.
            let items = graph.possibilities(&graph.of_element(&graph.possibilities(&[self.schema]), 0));
            let has_choices = items.iter().any(|id| graph[*id].choices().is_some());
            (has_choices || self.has_plain_comma(request, node.possible))
                .then(|| self.judge(request, PLAIN_COMMA, checker, tolerance))
        };
        self.with_plain_commas(request, node.possible, again).flatten().unwrap_or(Err(flaw))
    }

    /// Documents declare headers such as `If-Modified-Since` as `date-time`, but HTTP has its own form for them.
    fn fits_as_http_date(&self, request: &Request<'_, '_>, checker: &mut Checker<'_>) -> bool {
        let values = if self.place == Place::Header { (request.head.headers)(&self.key) } else { Vec::new() };
        let [value] = values[..] else { return false };

        let graph = checker.graph;
        let converted =
            graph.possibilities(&[self.schema]).iter().flat_map(|id| &graph[*id].rules).find_map(|rule| match rule {
                Rule::Format(format) => format.convert_http_date(str::from_utf8(value).ok()?),
                _ => None,
            });
        converted.is_some_and(|date| {
            checker
                .judge_with(self.schema, Json(&[Item::Text(date.as_str().into())]), false, std::iter::empty())
                .is_ok()
        })
    }

    fn has_plain_comma(&self, request: &Request<'_, '_>, possible: types::Types) -> bool {
        self.texts(request, possible).is_ok_and(|texts| texts.iter().any(|(_, text)| text.contains(PLAIN_COMMA)))
    }

    /// The value for rules. Many clients escape all commas, so `%2C` belongs to an item only beside a plain one.
    pub(super) fn value(&self, request: &Request<'_, '_>, checker: &mut Checker<'_>) -> Result<Option<Value>, Flaw> {
        let possible = checker.graph[self.schema].possible;
        let as_written = self.with_plain_commas(request, possible, |request| {
            self.has_plain_comma(request, possible)
                .then(|| self.read(request, PLAIN_COMMA, checker, |_, value| value.value()).ok())?
        });
        as_written.flatten().map_or_else(|| self.read(request, ',', checker, |_, value| value.value()), Ok)
    }

    /// Shows `look` the request with [`PLAIN_COMMA`] for each comma that isn't escaped, if that may give other items.
    fn with_plain_commas<T>(
        &self,
        request: &Request<'_, '_>,
        possible: types::Types,
        look: impl FnOnce(&Request<'_, '_>) -> T,
    ) -> Option<T> {
        let is_list = possible & !types::NULL == types::ARRAY && self.style.delimiter(self.is_exploded) == Some(',');
        let text = match self.place {
            Place::Path if is_list => request.head.path,
            Place::Query if is_list && !self.name.contains(',') => request.head.query?,
            _ => return None,
        };
        let upper = text.to_ascii_uppercase();
        if !upper.contains("%2C") || upper.contains(PLAIN_COMMA_ESCAPED) {
            return None;
        }
        let marked = text.replace(',', PLAIN_COMMA_ESCAPED);
        let (path, query) = if self.place == Place::Path { (&*marked, None) } else { ("", Some(&*marked)) };
        let head = Head { path, query, headers: &|_| Vec::new() };
        let marked = Request::of(request.operation, &head);
        // Keys in brackets, as in `ids[]=a,b`, make a list whose items aren't split.
        self.texts(&marked, possible).ok()?.iter().all(|(keys, _)| keys.is_empty()).then(|| look(&marked))
    }

    /// What `look` makes of the value, if the request has one. `comma` is what stands for one between items.
    fn read<'g, T>(
        &self,
        request: &Request<'_, '_>,
        comma: char,
        checker: &mut Checker<'g>,
        look: impl FnOnce(&mut Checker<'g>, Json<'_>) -> T,
    ) -> Result<Option<T>, Flaw> {
        let possible = checker.graph[self.schema].possible;
        let mut texts = self.texts(request, possible)?;
        if self.allows_empty && matches!(&texts[..], [(_, text)] if text.is_empty()) {
            return Ok(None);
        }
        if texts.is_empty() && self.is_spread(possible) {
            texts = self.spread(request, checker)?;
            // An object without members leaves no trace.
            if texts.is_empty() && self.is_required {
                return Ok(Some(look(checker, Json(&[Item::Map { len: 0, span: 1 }]))));
            }
        }
        let mut fields: SmallVec<Field<'_>, 2> = texts.iter().map(|(keys, text)| Field { keys, text }).collect();
        match (self.style, &fields[..]) {
            (_, []) => return Ok(None),
            (Style::Json, [field]) => {
                return Ok(Some(look(checker, Tape::parse(field.text.as_bytes())?.root())));
            }
            (Style::Json, _) => return Err(Flaw::new(TWICE)),
            _ => {}
        }
        let mut delimiter = self.style.delimiter(self.is_exploded).map(|sign| if sign == ',' { comma } else { sign });
        let is_object = possible & !types::NULL == types::OBJECT;
        if let [Field { keys: "", text }] = fields[..] {
            let text = self.without_prefix(text, is_object)?;
            fields[0].text = text;
            if self.style == Style::Matrix && self.is_exploded && possible & (types::ARRAY | types::OBJECT) != 0 {
                fields = self.matrix(text, is_object)?;
            } else if let Some(between) = delimiter.take_if(|_| is_object && !text.starts_with('{')) {
                fields = self.members(text, between)?;
            }
        }
        let mut reader = Fields::new(checker, self.place == Place::Header);
        reader.value(&[self.schema], &mut fields, delimiter, 0)?;
        let items = reader.items;
        Ok(Some(look(checker, Json(&items))))
    }

    /// Whether it may be an object whose members stand as parameters of their own.
    pub fn is_spread(&self, possible: types::Types) -> bool {
        self.style == Style::Form && self.is_exploded && possible & types::OBJECT != 0 && possible != types::ANY
    }

    fn texts<'r>(&self, request: &'r Request<'_, '_>, possible: types::Types) -> Result<Texts<'r>, Flaw> {
        let mut texts = Texts::new();
        match self.place {
            Place::Path => {
                if let Some((_, value)) = request.captures.iter().find(|(name, _)| *name == self.name) {
                    texts.push(("", utf_8(value)?.into()));
                }
            }
            Place::Header => {
                for value in (request.head.headers)(&self.key) {
                    texts.push(("", utf_8(value)?.into()));
                }
            }
            Place::Cookie => {
                for (_, value) in request.cookies.iter().filter(|(name, _)| *name == self.name) {
                    texts.push(("", cookie(value)?));
                }
            }
            Place::Query => {
                // Many clients write a list as `ids[]=1`, whatever the document says.
                let is_nested = possible & (types::ARRAY | types::OBJECT) != 0 && possible != types::ANY;
                let has_keys = self.style == Style::Deep || is_nested && self.style != Style::Json;
                for (name, value) in &request.query {
                    match name.strip_prefix(&self.name) {
                        Some("") => texts.push(("", decode(value)?)),
                        Some(keys) if has_keys && keys.starts_with('[') && !request.operation.declares(name) => {
                            texts.push((keys, decode(value)?));
                        }
                        // Many servers take `Limit` or `limit[]` for `limit`.
                        _ if split_key(name).0.eq_ignore_ascii_case(&self.name)
                            && !request.operation.declares(name)
                            && (name.ends_with(']') && !has_keys || !request.operation.declares(split_key(name).0)) =>
                        {
                            return Err(Flaw::new("must be spelled as in the document"));
                        }
                        _ => {}
                    }
                }
            }
        }
        Ok(texts)
    }

    /// The members of an exploded object. One without `properties` takes what no other parameter of the query does.
    fn spread<'r>(&self, request: &'r Request<'_, '_>, checker: &Checker<'_>) -> Result<Texts<'r>, Flaw> {
        let graph = checker.graph;
        let parts = graph.possibilities(&[self.schema]);
        let all = || parts.iter().filter_map(|id| graph[*id].members()).filter(|members| !members.list.is_empty());
        let is_named = |name: &str| all().any(|members| members.get(name).is_some());
        let mut texts = Texts::new();
        if self.place == Place::Cookie {
            for (name, value) in request.cookies.iter().filter(|(name, _)| is_named(name)) {
                texts.push((name, cookie(value)?));
            }
            return Ok(texts);
        }
        let is_free = all().next().is_none();
        for (name, value) in &request.query {
            let (key, declares) = (split_key(name).0, |name| request.operation.declares(name));
            if is_named(name) || is_named(key) || is_free && !declares(name) && !declares(key) {
                texts.push((name, decode(value).map_err(|flaw| flaw.within(key))?));
            }
        }
        Ok(texts)
    }

    /// The text after `.` or `;name=`.
    fn without_prefix<'t>(&self, text: &'t str, is_object: bool) -> Result<&'t str, Flaw> {
        match self.style {
            Style::Label => text.strip_prefix('.').ok_or_else(|| Flaw::new("must begin with `.`")),
            Style::Matrix if is_object && self.is_exploded => {
                text.strip_prefix(';').ok_or_else(|| Flaw::new("must begin with `;`"))
            }
            Style::Matrix => self.after_name(text.strip_prefix(';').unwrap_or_default()),
            _ => Ok(text),
        }
    }

    fn after_name<'t>(&self, text: &'t str) -> Result<&'t str, Flaw> {
        let value =
            text.strip_prefix(&self.name).and_then(|rest| rest.strip_prefix('=').or(rest.is_empty().then_some("")));
        value.ok_or_else(|| Flaw::new("must begin with `;`, its name and `=`"))
    }

    /// `a;name=b`, or `key=a;other=b`.
    fn matrix<'t>(&self, text: &'t str, is_object: bool) -> Result<SmallVec<Field<'t>, 2>, Flaw> {
        if is_object {
            return self.members(text, ';');
        }
        let element =
            |(index, text)| Ok(Field { keys: "", text: if index == 0 { text } else { self.after_name(text)? } });
        text.split(';').enumerate().map(element).collect()
    }

    /// `key,a,other,b`, or exploded `key=a,other=b`.
    fn members<'t>(&self, text: &'t str, between: char) -> Result<SmallVec<Field<'t>, 2>, Flaw> {
        let (mut pieces, mut fields) = (text.split(between).filter(|_| !text.is_empty()), SmallVec::new());
        while let Some(piece) = pieces.next() {
            let member = if self.is_exploded { piece.split_once('=') } else { pieces.next().map(|text| (piece, text)) };
            let (keys, text) =
                member.filter(|(key, _)| !key.trim().is_empty()).ok_or_else(|| Flaw::new("must be an object"))?;
            fields.push(Field { keys: if self.place == Place::Header { keys.trim() } else { keys }, text });
        }
        Ok(fields)
    }
}

fn cookie(value: &[u8]) -> Result<Cow<'_, str>, Flaw> {
    percent_decode_str(utf_8(value)?).decode_utf8().map_err(|_| Flaw::new("must be UTF-8"))
}

impl Operation {
    /// Whether the query has a parameter of this name.
    pub(crate) fn declares(&self, name: &str) -> bool {
        self.parameters.iter().any(|parameter| parameter.place == Place::Query && parameter.name == name)
    }
}
