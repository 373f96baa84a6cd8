//! Lowers expressions that have a value.
//!
//! Values share their parts, so `[x, x]` doubles a value for nothing, and comparing the result takes as long as if it were
//! copied. Therefore `__weigh` charges each new value at its full size, and again wherever the library reads it whole.

use regorus::unstable::{ArithOp, BinOp, BoolOp, Expr, Query, Ref};

use super::{InputPath, Lowerer, NODE_UNITS, Path, Place, quote, scopes::unbound, select};
use crate::rego::{
    builtins, input, intrinsics,
    syntax::{self, Refusal, Step},
};

/// Deeper operands, rules and functions get statements of their own: the library's limit of nesting counts expressions and rules together.
const INLINE_DEPTH_MAX: usize = 2;
/// Compiling a regular expression counts as this many visits.
const PATTERN_VISITS: u64 = 100;
/// The longest path below `input` or `data`. A short name can stand for a path, which is copied wherever it is used.
const PATH_BYTES_MAX: usize = 1024;

impl Lowerer {
    /// Returns the new text of `expr`. The loops that it implies are written before the current statement.
    pub(super) fn term(&mut self, expr: &Expr) -> Result<String, Refusal> {
        self.visit(expr)?;
        Ok(match expr {
            Expr::String { .. } | Expr::RawString { .. } => quote(syntax::string(expr).unwrap_or_default()),
            Expr::Number { span, .. } | Expr::Bool { span, .. } | Expr::Null { span, .. } => span.text().to_owned(),
            Expr::Var { .. } | Expr::RefDot { .. } | Expr::RefBrack { .. } => self.reference(expr)?,
            Expr::Array { .. } | Expr::Set { .. } | Expr::Object { .. } => self.collection(expr)?,
            Expr::ArrayCompr { term, query, .. } => format!("[{}]", self.comprehension(&[term], query)?),
            Expr::SetCompr { term, query, .. } => format!("{{{}}}", self.comprehension(&[term], query)?),
            Expr::ObjectCompr { key, value, query, .. } => format!("{{{}}}", self.comprehension(&[key, value], query)?),
            Expr::Call { fcn, params, .. } => self.call(fcn, params)?,
            Expr::UnaryExpr { expr: operand, .. } => match **operand {
                // The parser reads `-a + b` as `-(a + b)`.
                Expr::ArithExpr { .. } | Expr::BinExpr { .. } | Expr::BoolExpr { .. } | Expr::Membership { .. } => {
                    return Err(Refusal::new(expr, "this `-` is ambiguous; write `(0 - x)` for `-x`"));
                }
                _ => format!("{}(0, {})", self.intrinsic("__minus"), self.operand(operand)?),
            },
            Expr::BinExpr { op, lhs, rhs, .. } => {
                self.operator(if matches!(op, BinOp::Union) { "__or" } else { "__and" }, lhs, rhs)?
            }
            Expr::ArithExpr { op, lhs, rhs, .. } => self.arithmetic(lhs, op, rhs)?,
            Expr::BoolExpr { op, lhs, rhs, .. } => {
                let op = match op {
                    BoolOp::Lt => "<",
                    BoolOp::Le => "<=",
                    BoolOp::Eq => "==",
                    BoolOp::Ge => ">=",
                    BoolOp::Gt => ">",
                    BoolOp::Ne => "!=",
                };
                self.comparison(lhs, op, rhs, Self::operand)?
            }
            Expr::Membership { key, .. } => {
                let name = self.intrinsic(if key.is_some() { "__has_entry" } else { "__has_value" });
                format!("{name}({})", self.operands(syntax::operands(expr))?.join(", "))
            }
            Expr::AssignExpr { .. } => return Err(Refusal::new(expr, "an assignment isn't allowed here")),
        })
    }

    /// As [`Self::term`], for an expression within another.
    pub(super) fn operand(&mut self, expr: &Expr) -> Result<String, Refusal> {
        self.scope.depth += 1;
        let term = self.term(expr)?;
        self.scope.depth -= 1;
        let is_deep = self.scope.depth >= INLINE_DEPTH_MAX || term.starts_with("data");
        let is_inline = !self.scope.is_negated && !is_deep || syntax::is_constant(expr);
        Ok(if is_inline { term } else { self.store(term) })
    }

    fn operands<'m>(&mut self, of: impl IntoIterator<Item = &'m Expr>) -> Result<Vec<String>, Refusal> {
        of.into_iter().map(|operand| self.operand(operand)).collect()
    }

    pub(super) fn weighed_operand(&mut self, expr: &Expr) -> Result<String, Refusal> {
        let term = self.operand(expr)?;
        Ok(if syntax::is_constant(expr) { term } else { self.weighed(&term) })
    }

    fn weighed(&mut self, term: &str) -> String {
        format!("{}({term})", self.intrinsic("__weigh"))
    }

    /// The head of a rule or comprehension. It is computed in the body, because the library drops all results of a rule if its
    /// head is undefined for one.
    pub(super) fn output(&mut self, expr: &Expr) -> Result<String, Refusal> {
        let term = self.operand(expr)?;
        if syntax::is_constant(expr) {
            self.cost += term.len() as u64 / 16;
            return Ok(term);
        }
        let term = match expr {
            Expr::Array { .. } | Expr::Set { .. } | Expr::Object { .. } => term,
            _ => self.weighed(&term),
        };
        Ok(self.store(term))
    }

    /// Registers an intrinsic, and returns its name.
    pub(super) fn intrinsic(&mut self, name: &'static str) -> &'static str {
        self.cost += 2 * NODE_UNITS;
        let found = intrinsics::ALL.iter().find(|intrinsic| intrinsic.name == name);
        self.lowered.builtins.insert(name, *found.expect("the name is that of an intrinsic"));
        name
    }

    fn collection(&mut self, expr: &Expr) -> Result<String, Refusal> {
        let items = self.operands(syntax::operands(expr))?;
        let text = match expr {
            Expr::Array { .. } => format!("[{}]", items.join(", ")),
            Expr::Set { .. } if items.is_empty() => "set()".to_owned(),
            Expr::Set { .. } => format!("{{{}}}", items.join(", ")),
            _ => format!("{{{}}}", items.chunks(2).map(|entry| entry.join(": ")).collect::<Vec<_>>().join(", ")),
        };
        Ok(if syntax::is_constant(expr) { text } else { self.weighed(&text) })
    }

    fn comprehension(&mut self, outputs: &[&Expr], query: &Query) -> Result<String, Refusal> {
        self.open_scope();
        self.query(Some(query), outputs)?;
        let outputs: Vec<String> = outputs.iter().map(|output| self.output(output)).collect::<Result<_, _>>()?;
        Ok(format!("{} | {}", outputs.join(": "), self.close_scope()))
    }

    fn arithmetic(&mut self, left: &Expr, op: &ArithOp, right: &Expr) -> Result<String, Refusal> {
        let name = match op {
            ArithOp::Add => "__plus",
            ArithOp::Sub => "__minus",
            ArithOp::Mul => "__mul",
            ArithOp::Div => "__div",
            ArithOp::Mod => "__rem",
        };
        self.operator(name, left, right)
    }

    fn operator(&mut self, name: &'static str, left: &Expr, right: &Expr) -> Result<String, Refusal> {
        Ok(format!("{}({}, {})", self.intrinsic(name), self.operand(left)?, self.operand(right)?))
    }

    /// A comparison reads no more than either of its sides.
    pub(super) fn comparison(
        &mut self,
        left: &Expr,
        op: &str,
        right: &Expr,
        lower: fn(&mut Self, &Expr) -> Result<String, Refusal>,
    ) -> Result<String, Refusal> {
        let mut first = lower(self, left)?;
        if !syntax::is_constant(left) && !syntax::is_constant(right) {
            first = self.weighed(&first);
        }
        Ok(format!("({first} {op} {})", lower(self, right)?))
    }

    fn reference(&mut self, expr: &Expr) -> Result<String, Refusal> {
        let (root, steps) = syntax::split(expr);
        let mut place = match root {
            Expr::Var { span, .. } => self.past_alias(self.lookup(span.text()).ok_or_else(|| unbound(span))?.clone()),
            _ => {
                let term = self.operand(root)?;
                Place::Term(self.store(term))
            }
        };
        for step in steps {
            place = match step {
                Step::Name(name) => self.member(place, name),
                Step::Index(key) => {
                    let collection = self.read(place, expr)?;
                    Place::Term(self.index_or_loop(collection, key)?)
                }
            };
            self.cost += 1;
        }
        self.read(place, expr)
    }

    /// What a reference without computed steps stands for.
    pub(super) fn static_place(&self, expr: &Expr) -> Option<Place> {
        let (Expr::Var { span, .. }, steps) = syntax::split(expr) else { return None };
        let root = self.past_alias(self.lookup(span.text())?.clone());
        steps.into_iter().try_fold(root, |place, step| match step {
            Step::Name(name) => Some(self.member(place, name)),
            Step::Index(_) => None,
        })
    }

    fn member(&self, mut place: Place, name: &str) -> Place {
        match &mut place {
            Place::Input(path) | Place::Data(path) => path.push(name.to_owned()),
            Place::Term(term) => *term = select(term, &[name]),
        }
        self.past_alias(place)
    }

    fn past_alias(&self, place: Place) -> Place {
        let Place::Data(path) = &place else { return place };
        self.aliases.get(path).cloned().map_or(place, Place::Input)
    }

    fn index_or_loop(&mut self, collection: String, key: &Expr) -> Result<String, Refusal> {
        if !self.is_open(key) {
            return self.index(&collection, key);
        }
        let (each_key, each_value) = self.emit_loop(collection);
        self.bind(key, each_key)?;
        Ok(each_value)
    }

    pub(super) fn index(&mut self, collection: &str, key: &Expr) -> Result<String, Refusal> {
        Ok(format!("{}({collection}, {})", self.intrinsic("__get"), self.operand(key)?))
    }

    fn read(&mut self, place: Place, at: &Expr) -> Result<String, Refusal> {
        match place {
            Place::Term(term) => Ok(term),
            Place::Input(path) => self.input(path, false, at),
            Place::Data(path) if self.lowered.rules.get(&path).is_some_and(|rule| rule.arity > 0) => {
                Err(Refusal::new(at, "a function must be called"))
            }
            Place::Data(path) => match self.overlapped_rule(&path) {
                // The array keeps the library from taking the rest for a part of the rule's name.
                Some(end) => Ok(select(&format!("[{}][0]", self.data(path[..end].to_vec(), at)?), &path[end..])),
                None => self.data(path, at),
            },
        }
    }

    /// With the rules `p[x]` and `p.a`, the library takes `p.a` from the second alone. Returns the length of such a `p` in `path`.
    fn overlapped_rule(&self, path: &Path) -> Option<usize> {
        let end = (0..path.len()).find(|end| self.lowered.rules.contains_key(&path[..*end]))?;
        let (next, _) = self.lowered.rules.range(path[..end].to_vec()..).nth(1)?;
        next.starts_with(&path[..end]).then_some(end)
    }

    fn data(&mut self, path: Path, at: &Expr) -> Result<String, Refusal> {
        check_length(&path, at)?;
        self.cost += NODE_UNITS * path.len() as u64;
        let text = select("data", &path);
        self.references.entry(path).or_insert(at.into());
        Ok(text)
    }

    pub(super) fn input(&mut self, path: Path, is_presence: bool, at: &Expr) -> Result<String, Refusal> {
        check_length(&path, at)?;
        if self.lowered.has_with {
            return Ok(select("input", &path));
        }
        let index = self.input_index(path, is_presence, at);
        Ok(format!("{}({index})", self.intrinsic("__input")))
    }

    fn input_index(&mut self, path: Path, is_presence: bool, at: &Expr) -> usize {
        let inputs = &mut self.lowered.inputs;
        let known = inputs.iter().position(|input| input.path == path && input.is_presence == is_presence);
        known.unwrap_or_else(|| {
            inputs.push(InputPath { path, is_presence, at: at.into() });
            inputs.len() - 1
        })
    }

    /// Lowers `object.get` on a part of `input` that contains the body, if its literal keys lead to a smaller part.
    fn narrowed_get(&mut self, object: &Expr, key: &Expr, default: &Expr) -> Result<Option<String>, Refusal> {
        let Some(Place::Input(start)) = self.static_place(object).filter(|_| !self.lowered.has_with) else {
            return Ok(None);
        };
        let keys = if let Expr::Array { .. } = key { syntax::operands(key) } else { vec![key] };
        let mut path = start.clone();
        for name in keys.iter().map_while(|key| syntax::string(key)) {
            if !input::narrows(&path, name) {
                break;
            }
            path.push(name.to_owned());
        }
        let followed = path.len() - start.len();
        if followed == 0 {
            return Ok(None);
        }
        let (presence, index) = (self.input(start, true, object)?, self.input_index(path, false, object));
        let wrapped = format!("{}({index}, {presence})", self.intrinsic("__wrapped"));
        let rest = [vec![quote("")], self.operands(keys[followed..].iter().copied())?].concat();
        Ok(Some(format!("object.get({}, [{}], {})", self.store(wrapped), rest.join(", "), self.operand(default)?)))
    }

    /// The new name of a function or builtin, and its number of parameters.
    fn function(&mut self, name: &Expr) -> Result<(String, usize), Refusal> {
        let written = syntax::static_path(name);
        if let Some(Place::Data(root)) = self.globals.get(&written[0]) {
            let path = [root, &written[1..]].concat();
            if let Some(arity) = self.lowered.rules.get(&path).map(|rule| rule.arity) {
                return Ok((self.data(path, name)?, arity));
            }
        }
        let builtin = builtins::find(&written.join("."), name.into())?;
        self.lowered.builtins.insert(builtin.name, builtin);
        Ok((builtin.name.to_owned(), builtin.arity.into()))
    }

    fn call(&mut self, function: &Expr, arguments: &[Ref<Expr>]) -> Result<String, Refusal> {
        let (name, arity) = self.function(function)?;
        if arguments.len() != arity {
            let (name, given) = (syntax::static_path(function).join("."), arguments.len());
            return Err(Refusal::new(function, format!("the number of arguments of `{name}` is {arity}, not {given}")));
        }
        self.cost += 2 * NODE_UNITS;
        if name.starts_with("regex.") {
            self.visits += PATTERN_VISITS;
        }
        builtins::check_pattern(&name, arguments, &mut self.lowered)?;
        if let ("object.get", [object, key, default]) = (name.as_str(), arguments)
            && let Some(call) = self.narrowed_get(object, key, default)?
        {
            return Ok(call);
        }
        let arguments = self.operands(arguments.iter().map(|argument| &**argument))?;
        let call = format!("{name}({})", arguments.join(", "));
        match name.as_str() {
            "walk" if self.scope.is_negated => Err(Refusal::new(function, "`walk` isn't allowed within `not`")),
            // It has many results. Under its own name, the library would loop over them unmetered.
            "walk" => {
                let results = format!("{}({})", self.intrinsic("__walk"), arguments[0]);
                Ok(self.emit_loop(results).1)
            }
            // A function without parameters is a rule.
            _ if arity == 0 && name.starts_with("data") => Ok(name),
            _ => Ok(call),
        }
    }

    /// Lowers the statement `f(x, result)`, which means `result = f(x)`. Returns the call and `result`.
    pub(super) fn call_with_result<'m>(&mut self, expr: &'m Expr) -> Result<Option<(String, &'m Expr)>, Refusal> {
        let Expr::Call { fcn, params, .. } = expr else { return Ok(None) };
        let (_, arity) = self.function(fcn)?;
        let Some((arguments, [result])) = params.split_at_checked(arity) else { return Ok(None) };
        Ok(Some((self.call(fcn, arguments)?, result)))
    }
}

fn check_length(path: &Path, at: &Expr) -> Result<(), Refusal> {
    if path.iter().map(|name| name.len() + 1).sum::<usize>() > PATH_BYTES_MAX {
        return Err(Refusal::new(at, format!("the reference is longer than {PATH_BYTES_MAX} bytes")));
    }
    Ok(())
}
