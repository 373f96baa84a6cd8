//! Filters and the paths of PATCH (RFC 7644 §3.4.2.2 and §3.5.2), as far as providers use them: `eq` and `and`.
//!
//! Names come out in lower case, and without the URN of a core schema.

use serde_json::Value;

use super::Fault;

const TEXT_BYTES_MAX: usize = 4096;
const CORE: [&str; 2] = ["urn:ietf:params:scim:schemas:core:2.0:user:", "urn:ietf:params:scim:schemas:core:2.0:group:"];

/// `attribute[tests].sub`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Path {
    /// One of another schema keeps its URN.
    pub attribute: String,
    pub tests: Vec<Test>,
    /// Empty if there is none.
    pub sub: String,
}

/// `sub eq value`. An empty `sub` means the attribute itself, or the `value` of a complex one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Test {
    pub sub: String,
    pub value: String,
}

/// One value of the attribute passes all tests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Comparison {
    pub attribute: String,
    pub tests: Vec<Test>,
}

/// # Errors
/// `invalidPath`.
pub fn path(text: &str) -> Result<Path, Fault> {
    let expected = "expected a path like `name.givenName` or `emails[type eq \"work\"].value`";
    Reader::whole(text, Reader::path).ok_or_else(|| Fault::bad("invalidPath", expected))
}

/// The comparisons of a filter, which must all hold.
///
/// # Errors
/// `invalidFilter`.
pub fn parse(text: &str) -> Result<Vec<Comparison>, Fault> {
    let expected = "expected a filter like `userName eq \"ann\"`; the only operators are `eq` and `and`";
    let all = Reader::whole(text, |reader| reader.all(Reader::comparison));
    all.ok_or_else(|| Fault::bad("invalidFilter", expected))
}

/// The member of an object that has this name, in any case.
pub(super) fn member<'v>(object: &'v Value, name: &str) -> Option<&'v Value> {
    object.as_object()?.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
}

/// Whether one value of an attribute passes all tests.
pub(super) fn passes(value: &Value, tests: &[Test], is_exact: bool) -> bool {
    tests.iter().all(|test| {
        let compared = match test.sub.as_str() {
            "" => member(value, "value").or(Some(value)),
            sub => member(value, sub),
        };
        match compared {
            Some(Value::String(text)) if is_exact => *text == test.value,
            Some(Value::String(text)) => text.eq_ignore_ascii_case(&test.value),
            Some(Value::Bool(is)) => is.to_string().eq_ignore_ascii_case(&test.value),
            _ => false,
        }
    })
}

impl Comparison {
    pub fn holds(&self, resource: &Value) -> bool {
        let is_exact = matches!(self.attribute.as_str(), "id" | "externalid" | "members");
        match member(resource, &self.attribute) {
            Some(Value::Array(all)) => all.iter().any(|one| passes(one, &self.tests, is_exact)),
            one => one.is_some_and(|one| passes(one, &self.tests, is_exact)),
        }
    }

    /// What the attribute or its `value` must be.
    pub(super) fn value(&self) -> Option<&str> {
        self.tests.iter().find(|test| matches!(test.sub.as_str(), "" | "value")).map(|test| test.value.as_str())
    }
}

struct Reader<'t>(&'t str);

impl<'t> Reader<'t> {
    fn whole<T>(text: &'t str, read: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        let mut reader = Self(Some(text.trim_matches(' ')).filter(|text| text.len() <= TEXT_BYTES_MAX)?);
        read(&mut reader).filter(|_| reader.0.is_empty())
    }

    fn all<T>(&mut self, one: fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut all = vec![one(self)?];
        while self.keyword("and") {
            all.push(one(self)?);
        }
        Some(all)
    }

    fn comparison(&mut self) -> Option<Comparison> {
        let Path { attribute, mut tests, sub } = self.path()?;
        if tests.is_empty() || !sub.is_empty() {
            tests.push(Test { sub, value: self.operand()? });
        }
        Some(Comparison { attribute, tests })
    }

    fn path(&mut self) -> Option<Path> {
        let word = self.word()?.to_ascii_lowercase();
        let word = CORE.iter().find_map(|urn| word.strip_prefix(urn)).unwrap_or(&word);
        let (attribute, mut sub) = match word.split_once('.') {
            _ if word.contains(':') => (word.to_owned(), String::new()),
            Some((attribute, sub)) => (name(attribute)?, name(sub)?),
            None => (name(word)?, String::new()),
        };
        let mut tests = Vec::new();
        if sub.is_empty() && self.sign('[') {
            tests = self.all(|reader| Some(Test { sub: name(reader.word()?)?, value: reader.operand()? }))?;
            self.sign(']').then_some(())?;
            if self.sign('.') {
                sub = name(self.word()?)?;
            }
        }
        Some(Path { attribute, tests, sub })
    }

    /// ` eq VALUE`. Some releases of authentik leave out the quotes of a text.
    fn operand(&mut self) -> Option<String> {
        self.keyword("eq").then_some(())?;
        if !self.0.starts_with('"') {
            return self.word().map(str::to_owned);
        }
        let mut texts = serde_json::Deserializer::from_str(self.0).into_iter::<String>();
        let text = texts.next()?.ok()?;
        self.0 = self.0.get(texts.byte_offset()..)?;
        Some(text)
    }

    fn word(&mut self) -> Option<&'t str> {
        let (word, rest) = self.0.split_at(self.0.find([' ', '[', ']', '(', ')', '"']).unwrap_or(self.0.len()));
        self.0 = rest;
        Some(word).filter(|word| !word.is_empty())
    }

    /// Takes the keyword with the spaces around it, if it comes next.
    fn keyword(&mut self, keyword: &str) -> bool {
        let next = self.0.strip_prefix(' ').and_then(|rest| rest.trim_start_matches(' ').split_once(' '));
        let next = next.filter(|(word, _)| word.eq_ignore_ascii_case(keyword));
        self.0 = next.map_or(self.0, |(_, rest)| rest.trim_start_matches(' '));
        next.is_some()
    }

    fn sign(&mut self, sign: char) -> bool {
        let rest = self.0.strip_prefix(sign);
        self.0 = rest.unwrap_or(self.0);
        rest.is_some()
    }
}

fn name(text: &str) -> Option<String> {
    let is_name = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"$_-".contains(&byte));
    (is_name && !text.is_empty()).then(|| text.to_ascii_lowercase())
}
