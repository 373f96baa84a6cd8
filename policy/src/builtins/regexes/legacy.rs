//! The dialect of release 0.2.0, which is that of the `regex` crate. It keeps literals working that RE2 rejects.

use std::{convert::Infallible, ops::Range};

use regex_syntax::ast::{self, Ast};

use super::NEST_MAX;

/// The pattern with `\d`, `\s`, `\w` and `\b` limited to ASCII, as in RE2. A digit is then one that any program can parse.
pub(super) fn translate(pattern: &str) -> Option<String> {
    let parsed = ast::parse::ParserBuilder::new().nest_limit(NEST_MAX).build().parse(pattern);
    let Ok(found) = ast::visit(&parsed.ok()?, Perl::default());
    let mut written = String::with_capacity(pattern.len());
    let mut end = 0;
    for (at, form) in found {
        written.push_str(&pattern[end..at.start]);
        match form {
            Some(class) => written.push_str(class),
            None => written.extend(["(?-u:", &pattern[at.clone()], ")"]),
        }
        end = at.end;
    }
    written.push_str(&pattern[end..]);
    Some(written)
}

/// Finds the positions of Perl's classes and boundaries in a pattern, and the ASCII form of the classes.
#[derive(Default)]
struct Perl(Vec<(Range<usize>, Option<&'static str>)>);

impl Perl {
    fn add(&mut self, span: &ast::Span, class: Option<&'static str>) {
        self.0.push((span.start.offset..span.end.offset, class));
    }

    fn class(&mut self, class: &ast::ClassPerl) {
        use ast::ClassPerlKind::{Digit, Space, Word};
        // The blank is escaped for patterns in which blanks mean nothing.
        let ascii = match (&class.kind, class.negated) {
            (Digit, false) => "[0-9]",
            (Digit, true) => "[^0-9]",
            (Space, false) => r"[\t\n\f\r\x20]",
            (Space, true) => r"[^\t\n\f\r\x20]",
            (Word, false) => "[0-9A-Za-z_]",
            (Word, true) => "[^0-9A-Za-z_]",
        };
        self.add(&class.span, Some(ascii));
    }
}

impl ast::Visitor for Perl {
    type Output = Vec<(Range<usize>, Option<&'static str>)>;
    type Err = Infallible;

    fn finish(self) -> Result<Self::Output, Infallible> {
        Ok(self.0)
    }

    fn visit_pre(&mut self, ast: &Ast) -> Result<(), Infallible> {
        use ast::AssertionKind::{EndLine, EndText, StartLine, StartText};
        match ast {
            Ast::ClassPerl(class) => self.class(class),
            Ast::Assertion(at) if !matches!(at.kind, StartLine | EndLine | StartText | EndText) => {
                self.add(&at.span, None)
            }
            _ => {}
        }
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ast::ClassSetItem) -> Result<(), Infallible> {
        if let ast::ClassSetItem::Perl(class) = item {
            self.class(class);
        }
        Ok(())
    }
}
