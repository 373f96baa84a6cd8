//! Parses modules with the library's parser, and reads its trees and errors.

use std::{num::NonZeroU32, ops::Range};

use regorus::{
    Source, Value,
    unstable::{Expr, Lexer, Module, Parser, Span, Token, TokenKind},
};

/// The longest module.
const MODULE_BYTES_MAX: usize = 20_000;
/// The longest number as text.
const NUMBER_BYTES_MAX: usize = 400;
/// The most digits of an exponent. The library computes `1e999999999` as it parses it.
const EXPONENT_DIGITS_MAX: usize = 3;
/// The most tokens that the parser may have to read, see [`scan`].
const TOKEN_READS_MAX: u64 = 40_000;
const MESSAGE_CHARS_MAX: usize = 200;

/// A place in a module, both from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub line: u32,
    pub column: u32,
}

impl Position {
    pub(super) const START: Self = Self { line: 1, column: 1 };
}

impl From<&Span> for Position {
    fn from(span: &Span) -> Self {
        Self { line: span.line, column: span.col }
    }
}

impl From<&Expr> for Position {
    /// The parser places a reference at its last dot or bracket. Readers look for its beginning.
    fn from(expr: &Expr) -> Self {
        match expr {
            Expr::RefDot { refr, .. } | Expr::RefBrack { refr, .. } | Expr::Call { fcn: refr, .. } => (&**refr).into(),
            _ => expr.span().into(),
        }
    }
}

/// Why a module doesn't compile.
#[derive(Debug)]
pub(super) struct Refusal {
    pub at: Position,
    pub message: String,
    pub hint: Option<String>,
    /// Whether a variable has no value, which a later statement may still give it.
    pub is_unbound: bool,
}

impl Refusal {
    pub(super) fn new(at: impl Into<Position>, message: impl Into<String>) -> Self {
        Self { at: at.into(), message: message.into(), hint: None, is_unbound: false }
    }
}

impl From<anyhow::Error> for Refusal {
    /// The library's errors are text: `--> file:line:column`, an excerpt, and `error: message`. A few are on one line.
    fn from(error: anyhow::Error) -> Self {
        let text = error.to_string();
        let at = text.lines().find_map(|line| {
            let mut numbers =
                line.trim_start_matches("--> ").split(' ').next()?.rsplit(':').map(|number| number.parse().ok());
            Some(Position { column: numbers.next()??, line: numbers.next()?? })
        });
        let message = text.lines().find_map(|line| line.strip_prefix("error: "));
        let message = message.or_else(|| Some(text.split_once(" error: ")?.1)).unwrap_or(text.trim());
        Self::new(at.unwrap_or(Position::START), message.chars().take(MESSAGE_CHARS_MAX).collect::<String>())
    }
}

/// Parses a module of Rego v1.
pub(super) fn parse(text: &str) -> Result<Module, Refusal> {
    if text.len() > MODULE_BYTES_MAX {
        return Err(Refusal::new(Position::START, format!("the module is longer than {MODULE_BYTES_MAX} bytes")));
    }
    let source = Source::from_contents(String::new(), text.to_owned())?;
    scan(&source)?;
    let source = Source::from_contents(String::new(), without_implied_imports(&source, text)?)?;
    let mut parser = Parser::new(&source)?;
    parser.set_max_col(NonZeroU32::MAX);
    parser.enable_rego_v1()?;
    Ok(parser.parse()?)
}

/// `text` with blanks in place of the imports that Rego v1 implies. The parser refuses two that name the same keyword, while OPA
/// refuses only the same import twice.
fn without_implied_imports(source: &Source, text: &str) -> Result<String, Refusal> {
    let mut lexer = Lexer::new(source);
    lexer.set_max_col(NonZeroU32::MAX);
    let (mut imports, mut end) = (Vec::<(String, Range<usize>)>::new(), 0);
    loop {
        let Token(kind, span) = lexer.next_token()?;
        if kind != TokenKind::Eof && (span.start as usize) < end {
            continue;
        }
        if kind != TokenKind::Ident || !matches!(span.text(), "package" | "import" | "as") {
            break;
        }
        let rest = text[span.end as usize..].trim_ascii_start();
        let path = rest.split([' ', '\t', '\r', '\n', '#']).next().unwrap_or_default();
        end = text.len() - rest.len() + path.len();
        let path = path.replace("[\"", ".").replace("\"]", "");
        let is_keyword = matches!(path.strip_prefix("future.keywords."), Some("contains" | "every" | "if" | "in"));
        if span.text() == "import" && (is_keyword || path == "rego.v1") {
            if imports.iter().any(|(earlier, _)| *earlier == path) {
                return Err(Refusal::new(&span, format!("`{path}` is imported twice")));
            }
            imports.push((path, span.start as usize..end));
        }
    }
    let mut blanked = text.to_owned();
    for (_, range) in imports {
        blanked.replace_range(range.clone(), &text[range].replace(|sign: char| !sign.is_ascii_whitespace(), " "));
    }
    Ok(blanked)
}

/// Refuses what the parser would take long for. It reads brackets that hold a `|` twice if they are no comprehension.
fn scan(source: &Source) -> Result<(), Refusal> {
    let mut lexer = Lexer::new(source);
    lexer.set_max_col(NonZeroU32::MAX);
    // For each open bracket: the tokens that are read within it, and how often.
    let mut open = vec![(0u64, 1u64)];
    loop {
        let Token(kind, span) = lexer.next_token()?;
        let mut read = 1;
        match (&kind, span.text()) {
            (TokenKind::Number, text) if is_huge_number(text) => {
                return Err(Refusal::new(&span, "the number is out of range"));
            }
            (TokenKind::Symbol | TokenKind::Ident, "(" | "[" | "{" | "set(") => open.push((0, 1)),
            (TokenKind::Symbol, ")" | "]" | "}") | (TokenKind::Eof, _) if open.len() > 1 => {
                read = open.pop().map_or(0, |(tokens, times)| tokens * times);
            }
            (TokenKind::Eof, _) => return Ok(()),
            _ => {}
        }
        let (tokens, times) = open.last_mut().expect("the outermost level is never closed");
        *tokens += read;
        if kind == TokenKind::Symbol && span.text() == "|" {
            *times = 2;
        }
        if *tokens > TOKEN_READS_MAX {
            return Err(Refusal::new(&span, "comprehensions are nested too deeply"));
        }
    }
}

/// Whether the library would take long to read `text` as a number.
fn is_huge_number(text: &str) -> bool {
    let exponent = text.split_once(['e', 'E']).map_or("", |(_, exponent)| exponent);
    text.len() > NUMBER_BYTES_MAX || exponent.bytes().filter(u8::is_ascii_digit).count() > EXPONENT_DIGITS_MAX
}

/// One step of a reference.
#[derive(Clone, Copy)]
pub(super) enum Step<'m> {
    /// `.name` or `["name"]`
    Name(&'m str),
    Index(&'m Expr),
}

/// Splits `a.b[c]` into `a` and its steps. Any other expression has no steps.
pub(super) fn split(mut expr: &Expr) -> (&Expr, Vec<Step<'_>>) {
    let mut steps = Vec::new();
    loop {
        let (step, rest) = match expr {
            Expr::RefDot { refr, field, .. } => (Step::Name(field.0.text()), refr),
            Expr::RefBrack { refr, index, .. } => (string(index).map_or(Step::Index(index), Step::Name), refr),
            _ => break,
        };
        steps.push(step);
        expr = rest;
    }
    steps.reverse();
    (expr, steps)
}

/// The names of a reference up to its first computed step.
pub(super) fn static_path(expr: &Expr) -> Vec<String> {
    let (root, steps) = split(expr);
    let names = steps.iter().map_while(|step| match step {
        Step::Name(name) => Some(*name),
        Step::Index(_) => None,
    });
    std::iter::once(root.span().text()).chain(names).map(str::to_owned).collect()
}

/// The value of a string literal.
pub(super) fn string(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::String { value: Value::String(text), .. } | Expr::RawString { value: Value::String(text), .. } => {
            Some(text)
        }
        _ => None,
    }
}

/// Whether an expression consists of literals only.
pub(super) fn is_constant(expr: &Expr) -> bool {
    match expr {
        Expr::String { .. } | Expr::RawString { .. } | Expr::Number { .. } | Expr::Bool { .. } | Expr::Null { .. } => {
            true
        }
        Expr::Array { .. } | Expr::Set { .. } | Expr::Object { .. } => operands(expr).into_iter().all(is_constant),
        _ => false,
    }
}

/// The expressions directly within `expr` that share its scope.
pub(super) fn operands(expr: &Expr) -> Vec<&Expr> {
    match expr {
        Expr::Array { items, .. } | Expr::Set { items, .. } | Expr::Call { params: items, .. } => {
            items.iter().map(|item| &**item).collect()
        }
        Expr::Object { fields, .. } => fields.iter().flat_map(|(_, key, value)| [&**key, &**value]).collect(),
        Expr::UnaryExpr { expr, .. } | Expr::RefDot { refr: expr, .. } => vec![expr],
        Expr::RefBrack { refr: lhs, index: rhs, .. }
        | Expr::BinExpr { lhs, rhs, .. }
        | Expr::BoolExpr { lhs, rhs, .. }
        | Expr::ArithExpr { lhs, rhs, .. }
        | Expr::AssignExpr { lhs, rhs, .. } => vec![lhs, rhs],
        Expr::Membership { key, value, collection, .. } => {
            key.iter().chain([value, collection]).map(|operand| &**operand).collect()
        }
        _ => Vec::new(),
    }
}

/// The variables that get a value if `pattern` is matched with one.
pub(super) fn pattern_variables(pattern: &Expr) -> Vec<&Span> {
    match pattern {
        Expr::Var { span, .. } => vec![span],
        Expr::Array { items, .. } => items.iter().flat_map(|item| pattern_variables(item)).collect(),
        Expr::Object { fields, .. } => fields.iter().flat_map(|(.., value)| pattern_variables(value)).collect(),
        _ => Vec::new(),
    }
}
