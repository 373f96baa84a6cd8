//! Shows a condition as an outline: its terms with their results, and below each the inputs that it reads.
//!
//! The compiled tree is folded and reordered. So terms are cut from the text, and compiled and evaluated each by itself.

use std::sync::Arc;

use octelium_api::core::{self, condition::Type};
use octelium_api::selector::Selects;

use crate::{
    Budget, Context, EvalError, Reads, Step, Value,
    access::Input,
    compile::{self, ConditionNode},
    condition,
    eval::Interpreter,
    expr::Expr,
    parse, scan,
    term::Term,
    value::Val,
};

/// A line of an outline.
#[derive(Debug)]
pub struct Part {
    /// From 0.
    pub depth: u32,
    /// An expression, or `all of`, `any of`, `none of`, `not` or `Rego`.
    pub text: String,
    /// [`EvalError::Missing`] for a term counts as false.
    pub value: Result<Value, EvalError>,
    /// Whether it is something that the part above reads.
    pub is_input: bool,
    /// What its value tells about.
    pub reads: Reads,
}

impl Step<'_> {
    /// The first `count_max` parts of its condition. A Rego module has no terms, only inputs.
    pub fn parts(&self, ctx: &Context<'_>, count_max: usize) -> Vec<Part> {
        let (source, condition) = (self.source, self.condition);
        let lines = parse::on_deep_stack("", || {
            let mut outline = Outline { lines: Vec::new(), count_max };
            outline.condition(source, condition.node(), 0);
            // What a line that was cut off reads isn't among the others.
            if outline.is_full() {
                let nodes = outline.lines.iter_mut().filter(|line| matches!(line.code, Code::Node(_)));
                nodes.for_each(|line| line.reads = condition.reads());
            }
            Ok(outline.lines)
        });
        let (lines, mut budget) = (lines.unwrap_or_default(), Budget::new());
        let mut part = |ctx: &Context<'_>, line: &Line<'_>| {
            let input = Input { ctx, attrs: Some(self.policy.attrs()), needs_request: None };
            let value = match &line.code {
                Code::Node(node) => condition::holds(node, input, &mut budget).map(Value::Bool),
                Code::Cel(expr) => Interpreter::new(input, &mut budget).eval(expr).map(Val::into_value),
            };
            Part { depth: line.depth, text: line.text.clone(), value, is_input: line.is_input, reads: line.reads }
        };
        self.policy.seeing(ctx, |ctx| lines.iter().map(|line| part(ctx, line)).collect())
    }
}

struct Outline<'p> {
    lines: Vec<Line<'p>>,
    count_max: usize,
}

struct Line<'p> {
    depth: u32,
    text: String,
    code: Code<'p>,
    is_input: bool,
    reads: Reads,
}

enum Code<'p> {
    Node(&'p ConditionNode),
    Cel(Arc<Expr>),
}

impl<'p> Outline<'p> {
    fn is_full(&self) -> bool {
        self.lines.len() >= self.count_max
    }

    fn condition(&mut self, source: &core::Condition, node: &'p ConditionNode, depth: u32) {
        let first = self.lines.len();
        let selected;
        let (text, sources) = match &source.r#type {
            _ if self.is_full() => return,
            Some(Type::Select(selector)) => {
                selected = selector.words("`");
                (selected.as_str(), &[][..])
            }
            Some(Type::Match(words)) if matches!(node, ConditionNode::Term(term) if !matches!(**term, Term::When(_))) => {
                (words.as_str(), &[][..])
            }
            Some(Type::Match(text)) => return self.expression(&scan::tokens(text), depth),
            Some(Type::Not(_)) => ("not", &[][..]),
            Some(Type::Opa(_)) => ("Rego", &[][..]),
            Some(Type::All(all)) => ("all of", &all.of[..]),
            Some(Type::Any(any)) => ("any of", &any.of[..]),
            Some(Type::None(none)) => ("none of", &none.of[..]),
            Some(Type::MatchAny(true)) => ("matchAny", &[][..]),
            Some(Type::MatchAny(false)) | None => return,
        };
        let (text, code) = (text.to_owned(), Code::Node(node));
        self.lines.push(Line { depth, text, code, is_input: false, reads: Reads::default() });
        match (node, &source.r#type) {
            (ConditionNode::NoneOf(term), Some(Type::Not(words))) => {
                self.condition(&core::Condition { r#type: Some(Type::Match(words.clone())) }, &term[0], depth + 1);
            }
            (ConditionNode::All(of) | ConditionNode::Any(of) | ConditionNode::NoneOf(of), _) => {
                sources.iter().zip(of).for_each(|(source, node)| self.condition(source, node, depth + 1));
            }
            (ConditionNode::Term(term), _) => {
                self.lines[first].reads = term.reads();
                if let Term::Select(select) = &**term {
                    select.inputs().for_each(|input| self.input(input, input.to_owned(), depth + 1));
                }
            }
            (ConditionNode::Rego(module), _) => {
                self.lines[first].reads = module.reads();
                for path in module.input_paths().iter().filter_map(|path| written(path)) {
                    self.input(&path, format!("input.{path}"), depth + 1);
                }
            }
            (_, Some(Type::Not(text))) => self.expression(&scan::tokens(text), depth + 1),
            _ => {}
        }
        self.lines[first].reads = self.lines[first..].iter().fold(Reads::default(), |reads, line| reads | line.reads);
    }

    fn expression(&mut self, tokens: &[&str], depth: u32) {
        let tokens = bare(tokens);
        let code = tokens.concat();
        let groups = [("||", "any of"), ("&&", "all of")].map(|(operator, text)| (split(tokens, operator), text));
        let is_choice = split(tokens, "?").len() > 1;
        match groups.into_iter().find(|(terms, _)| terms.len() > 1 && !is_choice) {
            Some((terms, text)) => {
                self.add(&code, text.to_owned(), depth, false);
                terms.into_iter().for_each(|term| self.expression(term, depth + 1));
            }
            None => {
                self.add(&code, code.clone(), depth, false);
                for input in inputs(tokens).into_iter().filter(|input| *input != code) {
                    self.input(&input, input.clone(), depth + 1);
                }
            }
        }
    }

    /// Adds an input, unless the part above has it already.
    fn input(&mut self, code: &str, text: String, depth: u32) {
        if self.lines.iter().rev().take_while(|line| line.is_input).all(|line| line.text != text) {
            self.add(code, text, depth, true);
        }
    }

    fn add(&mut self, code: &str, text: String, depth: u32, is_input: bool) {
        if !self.is_full()
            && let Ok(lowered) = compile::expression(code, "")
        {
            self.lines.push(Line { depth, text, code: Code::Cel(lowered.expr), is_input, reads: lowered.reads });
        }
    }
}

/// How many brackets are open after each token.
fn depths(tokens: &[&str]) -> impl Iterator<Item = i32> {
    tokens.iter().scan(0, |depth, token| {
        *depth += i32::from(matches!(*token, "(" | "[" | "{")) - i32::from(matches!(*token, ")" | "]" | "}"));
        Some(*depth)
    })
}

/// Without blanks and parentheses around all of it.
fn bare<'a, 't>(tokens: &'a [&'t str]) -> &'a [&'t str] {
    match tokens {
        [" ", rest @ ..] | [rest @ .., " "] => bare(rest),
        ["(", inner @ .., ")"] if depths(inner).all(|depth| depth >= 0) => bare(inner),
        _ => tokens,
    }
}

/// What stands between the operators outside of all brackets.
fn split<'a, 't>(tokens: &'a [&'t str], operator: &str) -> Vec<&'a [&'t str]> {
    let mut depths = depths(tokens);
    tokens.split(|token| depths.next() == Some(0) && *token == operator).collect()
}

/// `now()`, and the longest constant paths from `ctx` and `attrs`.
fn inputs(tokens: &[&str]) -> Vec<String> {
    let tokens: Vec<&str> = tokens.iter().copied().filter(|token| *token != " ").collect();
    let roots = (0..tokens.len()).filter(|at| *at == 0 || tokens[at - 1] != ".");
    let paths = roots.filter_map(|start| match &tokens[start..] {
        ["now", "(", ")", ..] => Some("now()".to_owned()),
        ["ctx" | "attrs", ..] => {
            let mut end = start + 1;
            loop {
                match &tokens[end..] {
                    [".", _, "(", ..] => break,
                    [".", _, ..] => end += 2,
                    ["[", key, "]", ..] if key.starts_with(['"', '\'']) => end += 3,
                    _ => break,
                }
            }
            Some(tokens[start..end].concat())
        }
        _ => None,
    });
    paths.collect()
}

/// A path below Rego's `input`, as CEL writes it.
fn written(path: &[String]) -> Option<String> {
    let (root, names) = path.split_first()?;
    let step = |name: &String| match name.bytes().all(|byte| byte.is_ascii_alphabetic()) {
        true => format!(".{name}"),
        false => format!("[{}]", serde_json::Value::from(name.as_str())),
    };
    Some(root.clone() + &names.iter().map(step).collect::<String>())
}
