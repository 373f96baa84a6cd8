//! Writes modules anew in the subset of Rego that the library is given.
//!
//! As in OPA's compiler, statements are put in an order in which each variable has its value before it is used, and
//! unification is taken apart. What is left has one way to loop and one to assign, so nothing runs unmetered:
//!
//! ```text
//! match if input.ctx.groups[_].metadata.name == "ops"
//! match := true if { some __1, __2 in __each(__input(0), 16); __2.metadata.name == "ops" }
//! ```
//!
//! No variable or call of the author reaches the new text unresolved, so an author can't call an intrinsic or hide one.

mod queries;
mod scopes;
mod terms;
mod unify;

use std::{collections::BTreeMap, sync::Arc};

use regorus::unstable::{Expr, Module, Query, Ref, Rule, RuleHead};

use self::scopes::Scope;
use super::{
    builtins::Builtin,
    syntax::{self, Position, Refusal, Step},
};
use crate::Pattern;

/// The cost of one node of a module's tree, in units of the budget.
const NODE_UNITS: u64 = 4;
/// The most new statements of one query. The library orders them in quadratic time.
const STEPS_MAX: usize = 1024;
/// The most nodes that are visited. A statement is visited again when it had to wait for another.
const VISITS_MAX: u64 = 100_000;

/// The names that lead from `input` or `data` to a value.
pub(super) type Path = Vec<String>;

/// The new modules, and what they refer to.
#[derive(Default)]
pub(super) struct Lowered {
    /// The lines of each module, and where each comes from.
    pub modules: Vec<Vec<(String, Position)>>,
    /// The rule that the library is asked for.
    pub entry: String,
    pub rules: BTreeMap<Path, RuleSet>,
    /// What `__input(index)` reads.
    pub inputs: Vec<InputPath>,
    /// The builtins and intrinsics that are called.
    pub builtins: BTreeMap<&'static str, Builtin>,
    /// The cost of all that runs at most once.
    pub cost: u64,
    /// Whether `with` is used. Then rules may run more than once, and the library is given all of `input`, which is `inputs[0]`.
    pub has_with: bool,
    /// The literals that only [`Pattern::legacy`] accepts.
    pub legacy_patterns: BTreeMap<String, Arc<Pattern>>,
    pub warnings: BTreeMap<Position, String>,
}

/// All definitions of one rule or function.
#[derive(Default)]
pub(super) struct RuleSet {
    pub arity: usize,
    /// The paths below `data` that they read or call.
    pub references: BTreeMap<Path, Position>,
    definitions: usize,
    has_default: bool,
}

/// A part of `input` that is read.
pub(super) struct InputPath {
    pub path: Path,
    /// Whether only its presence matters.
    pub is_presence: bool,
    pub at: Position,
}

/// What a name or a reference stands for.
#[derive(Clone)]
enum Place {
    Input(Path),
    Data(Path),
    /// An expression of the new text.
    Term(String),
}

#[derive(Default)]
struct Lowerer {
    lowered: Lowered,
    /// The rules and imports that the current module can name.
    globals: BTreeMap<String, Place>,
    /// Rules like `http := input.ctx.request.http`. References go past them, so that `http.method` doesn't read the body.
    aliases: BTreeMap<Path, Path>,
    /// Whether the module imports the `not` that covers its whole expression.
    negates_operands: bool,
    /// What the current rule refers to.
    references: BTreeMap<Path, Position>,
    scope: Scope,
    outer_scopes: Vec<Scope>,
    /// The cost of all that was written.
    cost: u64,
    visits: u64,
    variables: usize,
}

/// Lowers modules that are asked for the rule `entry`.
pub(super) fn lower(modules: &[Module], entry: &[&str]) -> Result<Lowered, Refusal> {
    let lowered = Lowerer::default().modules(modules, entry)?;
    if !lowered.has_with {
        return Ok(lowered);
    }
    let inputs = vec![InputPath { path: Path::new(), is_presence: false, at: Position::START }];
    let lowered = Lowered { has_with: true, inputs, ..Lowered::default() };
    Lowerer { lowered, ..Lowerer::default() }.modules(modules, entry)
}

/// The parts of a rule's head.
#[derive(Clone, Copy)]
struct Head<'m> {
    name: &'m Expr,
    parameters: &'m [Ref<Expr>],
    value: Option<&'m Expr>,
    is_set: bool,
}

impl<'m> Head<'m> {
    fn of(rule: &'m Rule) -> Self {
        let (name, parameters, value) = match rule {
            Rule::Default { refr, args, value, .. } => (refr, &args[..], Some(value)),
            Rule::Spec { head, .. } => match head {
                RuleHead::Compr { refr, assign, .. } => (refr, &[][..], assign.as_ref().map(|to| &to.value)),
                RuleHead::Func { refr, args, assign, .. } => (refr, &args[..], assign.as_ref().map(|to| &to.value)),
                RuleHead::Set { refr, key, .. } => (refr, &[][..], key.as_ref()),
            },
        };
        let is_set = matches!(rule, Rule::Spec { head: RuleHead::Set { .. }, .. });
        Self { name, parameters, value: value.map(|value| &**value), is_set }
    }

    fn path(self, module: &Module) -> Path {
        [syntax::static_path(&module.package.refr), syntax::static_path(self.name)].concat()
    }
}

impl Lowerer {
    fn modules(mut self, modules: &[Module], entry: &[&str]) -> Result<Lowered, Refusal> {
        for module in modules {
            module.policy.iter().try_for_each(|rule| self.declare_rule(module, rule))?;
        }
        for module in modules {
            self.enter_module(module)?;
            if modules.len() == 1 && !self.lowered.has_with {
                module.policy.iter().for_each(|rule| self.note_alias(module, rule, entry));
            }
            let package = syntax::static_path(&module.package.refr);
            let mut lines = vec![(format!("package {}", select(&package[0], &package[1..])), Position::START)];
            for rule in &module.policy {
                let path = Head::of(rule).path(module);
                if !self.aliases.contains_key(&path) {
                    lines.push((self.rule(rule)?, rule.span().into()));
                    self.lowered.rules.entry(path).or_default().references.extend(std::mem::take(&mut self.references));
                }
            }
            self.lowered.modules.push(lines);
        }
        self.lowered.entry = select("data", entry);
        // The library can't be asked for `result` if only its members are rules, as in `result.upstream.url := …`.
        if let Some(lines) = self.lowered.modules.last_mut()
            && !self.lowered.rules.keys().any(|path| path == entry)
        {
            lines.push((format!("__entry := {}", self.lowered.entry), Position::START));
            self.lowered.entry = select("data", &entry[..entry.len() - 1]) + ".__entry";
        }
        Ok(Lowered { cost: self.cost, ..self.lowered })
    }

    fn declare_rule(&mut self, module: &Module, rule: &Rule) -> Result<(), Refusal> {
        let head = Head::of(rule);
        let name = syntax::split(head.name).0.span().text();
        let refused = |why: &str| Err(Refusal::new(head.name, format!("`{name}` {why}")));
        // Intrinsics and new variables have such names.
        if name.starts_with("__") && !name.ends_with("__") || matches!(name, "input" | "data") {
            return refused("can't be the name of a rule");
        }
        let (arity, is_default) = (head.parameters.len(), matches!(rule, Rule::Default { .. }));
        let set = self.lowered.rules.entry(head.path(module)).or_insert(RuleSet { arity, ..RuleSet::default() });
        if set.arity != arity {
            return refused("has another number of parameters above");
        }
        if set.has_default && is_default {
            return refused("has a default above");
        }
        set.has_default |= is_default;
        set.definitions += 1;
        Ok(())
    }

    fn enter_module(&mut self, module: &Module) -> Result<(), Refusal> {
        let package = syntax::static_path(&module.package.refr);
        let own = self.lowered.rules.keys().filter(|path| path.starts_with(&package) && path.len() > package.len());
        self.globals =
            own.map(|path| (path[package.len()].clone(), Place::Data(path[..=package.len()].to_vec()))).collect();
        self.globals.insert("input".to_owned(), Place::Input(Path::new()));
        self.globals.insert("data".to_owned(), Place::Data(Path::new()));
        self.negates_operands = false;
        for import in &module.imports {
            let path = syntax::static_path(&import.refr);
            let place = match path[0].as_str() {
                "input" => Place::Input(path[1..].to_vec()),
                "data" => Place::Data(path[1..].to_vec()),
                _ => {
                    match path.join(".").as_str() {
                        "future.keywords" | "future.keywords.not" => self.negates_operands = true,
                        "rego.v1"
                        | "future.keywords.contains"
                        | "future.keywords.every"
                        | "future.keywords.if"
                        | "future.keywords.in" => {}
                        other => return Err(Refusal::new(&import.span, format!("`{other}` is not supported"))),
                    }
                    continue;
                }
            };
            let name = import.r#as.as_ref().map_or(path[path.len() - 1].as_str(), |name| name.text());
            if name != path[0] && matches!(name, "input" | "data") {
                return Err(Refusal::new(&import.span, format!("an import can't be named `{name}`")));
            }
            self.globals.insert(name.to_owned(), place);
        }
        Ok(())
    }

    fn note_alias(&mut self, module: &Module, rule: &Rule, entry: &[&str]) {
        let head = Head::of(rule);
        let path = head.path(module);
        if let Rule::Spec { head: RuleHead::Compr { .. }, bodies, .. } = rule
            && let (Expr::Var { .. }, Some(value), []) = (head.name, head.value, &bodies[..])
            && path != entry
            && self.lowered.rules[&path].definitions == 1
            && let Some(Place::Input(target)) = self.static_place(value)
        {
            self.aliases.insert(path, target);
        }
    }

    fn rule(&mut self, rule: &Rule) -> Result<String, Refusal> {
        let head = Head::of(rule);
        let parameters: Vec<String> = head.parameters.iter().map(|_| self.fresh()).collect();
        let list = if parameters.is_empty() { String::new() } else { format!("({})", parameters.join(", ")) };
        let bodies = match rule {
            Rule::Spec { bodies, .. } => bodies,
            Rule::Default { value, .. } => {
                let is_comprehension =
                    matches!(**value, Expr::ArrayCompr { .. } | Expr::SetCompr { .. } | Expr::ObjectCompr { .. });
                let name = syntax::static_path(head.name);
                if !(syntax::is_constant(value) || is_comprehension) || name.len() <= syntax::split(head.name).1.len() {
                    return Err(Refusal::new(head.name, "a default must have a constant name and value"));
                }
                return Ok(format!("default {}{list} := {}", select(&name[0], &name[1..]), self.term(value)?));
            }
        };
        let operator = if head.is_set { "contains" } else { ":=" };
        let mut text = String::new();
        for body in bodies.iter().map(Some).chain(bodies.is_empty().then_some(None)) {
            let otherwise = body.filter(|body| body.is_else);
            let value = otherwise.map_or(head.value, |body| body.assign.as_ref().map(|to| &*to.value));
            let (name, rest) = self.definition(Head { value, ..head }, &parameters, body.map(|body| &*body.query))?;
            let start = if otherwise.is_some() { "else".to_owned() } else { name + &list };
            text += &format!("{start} {operator} {rest} ");
        }
        Ok(text)
    }

    /// Returns the rule's name, and its value with its body.
    fn definition(
        &mut self,
        head: Head<'_>,
        names: &[String],
        body: Option<&Query>,
    ) -> Result<(String, String), Refusal> {
        self.open_scope();
        if !names.is_empty() || self.lowered.has_with {
            self.emit_charge();
        }
        for (pattern, name) in head.parameters.iter().zip(names) {
            self.declare_parameters(pattern)?;
            self.bind(pattern, name.clone())?;
        }
        let (root, steps) = syntax::split(head.name);
        let keys = steps.iter().filter_map(|step| match step {
            Step::Index(key) => Some(*key),
            Step::Name(_) => None,
        });
        self.query(body, &keys.chain(head.value).collect::<Vec<_>>())?;
        let mut name = root.span().text().to_owned();
        for step in steps {
            name = match step {
                // `p["x"] := 1 if false` makes `p` an empty object, but only in this spelling.
                Step::Name(step) if matches!(head.name, Expr::RefBrack { .. }) => format!("{name}[{}]", quote(step)),
                Step::Name(step) => select(&name, &[step]),
                Step::Index(key) => format!("{name}[{}]", self.output(key)?),
            };
        }
        let value = head.value.map_or_else(|| Ok("true".to_owned()), |value| self.output(value))?;
        Ok((name, format!("{value} if {{ {} }}", self.close_scope())))
    }

    /// Counts a node of the tree.
    fn visit(&mut self, at: impl Into<Position>) -> Result<(), Refusal> {
        self.cost += NODE_UNITS;
        self.visits += 1;
        if self.scope.steps() > STEPS_MAX {
            return Err(Refusal::new(at, format!("more than {STEPS_MAX} steps in one body")));
        }
        if self.visits > VISITS_MAX {
            return Err(Refusal::new(at, "the module is too complex; give variables their values before using them"));
        }
        Ok(())
    }

    /// A new variable.
    fn fresh(&mut self) -> String {
        self.variables += 1;
        format!("__{}", self.variables)
    }
}

/// A string literal.
fn quote(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// `root.a["b c"]`
fn select(root: &str, names: &[impl AsRef<str>]) -> String {
    names.iter().map(AsRef::as_ref).fold(root.to_owned(), |text, name| {
        let is_word = name.starts_with(|first: char| first.is_ascii_alphabetic())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        // The lexer takes `set(` for one token.
        if is_word && name != "set" { format!("{text}.{name}") } else { format!("{text}[{}]", quote(name)) }
    })
}
