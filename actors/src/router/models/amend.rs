//! `llm.reasoning` and the plugins `prompt`, `tools`, `model` and `reasoning`, compiled.

use std::sync::Arc;

use octelium_api::{
    core::{
        condition,
        service::spec::config::{
            Llm,
            llm::{
                self as block, model,
                plugin::{
                    self,
                    prompt::{self, content, message, system},
                    tools::{self, filter, tool},
                },
                reasoning,
            },
        },
    },
    validate::Violation,
};
use octelium_llm::{
    Reasoning,
    amend::{Amendment, Choice, Decision, Filter, Message, Mode, Pattern, Position, Role, Selector, Tools},
};
use octelium_policy::{Condition, Expression, Reads};

use super::compile::violations;

/// What a configuration changes in its requests. Each list is in the order in which it is written.
#[derive(Default)]
pub struct Amendments {
    /// The plugins `tools`, and then the plugins `prompt`.
    pub of_body: Vec<Rule<Amendment<Source>>>,
    /// The last that applies and names a model decides.
    pub models: Vec<Rule<Source>>,
    /// The same. `llm.reasoning` is the first.
    pub reasoning: Vec<Rule<Source<Reasoning>>>,
    /// What their expressions read.
    pub reads: Reads,
}

/// One plugin.
pub struct Rule<T> {
    /// Its name.
    pub name: Arc<str>,
    /// For which requests; `None`: for all.
    pub condition: Option<Condition>,
    /// What a caller is told whose tool it denies, or empty.
    pub deny_message: Box<str>,
    /// What it does.
    pub action: T,
}

/// Where a value comes from.
pub enum Source<T = Arc<str>> {
    /// It is written.
    Fixed(T),
    /// This makes it.
    Eval(Box<Expression>),
}

/// The `value`, `eval` or `opa` of a message, as a [`Source`].
macro_rules! source {
    ($compiler:expr, $kind:path, $written:expr, $path:expr) => {{
        use $kind as Kind;
        match $written {
            None => Source::Fixed(Arc::default()),
            Some(Kind::Value(text)) => Source::Fixed(text.as_str().into()),
            Some(Kind::Eval(text)) => $compiler.eval(Expression::compile_text(text, &format!("{}.eval", $path)))?,
            Some(Kind::Opa(text)) => $compiler.eval(Expression::compile_rego(text, &format!("{}.opa", $path)))?,
        }
    }};
}

type Compiled<T> = Result<T, Vec<Violation>>;

impl Amendments {
    /// Whether requests stay as they are.
    pub fn is_empty(&self) -> bool {
        self.of_body.is_empty() && self.models.is_empty() && self.reasoning.is_empty()
    }

    /// `path` is that of the block.
    pub(super) fn compile(block: &Llm, path: &str, found: &mut Vec<Violation>) -> Self {
        let mut all = Self::default();
        if let Some(written) = &block.reasoning {
            match all.amount(written, &format!("{path}.reasoning")) {
                Ok(action) => {
                    let name = "llm.reasoning".into();
                    all.reasoning.push(Rule { name, condition: None, deny_message: Box::default(), action });
                }
                Err(errors) => found.extend(errors),
            }
        }
        for (index, plugin) in block.plugins.iter().enumerate().filter(|(_, plugin)| !plugin.is_disabled) {
            found.extend(all.add(plugin, &format!("{path}.plugins[{index}]")).err().into_iter().flatten());
        }
        all.of_body.sort_by_key(|rule| !matches!(rule.action, Amendment::Tools(_)));
        all
    }

    fn add(&mut self, plugin: &block::Plugin, path: &str) -> Compiled<()> {
        match &plugin.r#type {
            Some(plugin::Type::Prompt(written)) => {
                let action = self.prompt(written, &format!("{path}.prompt"))?;
                let rule = self.rule(plugin, action, path)?;
                self.of_body.push(rule);
            }
            Some(plugin::Type::Tools(written)) => {
                let action = Amendment::Tools(self.tools(written, &format!("{path}.tools"))?);
                let rule = self.rule(plugin, action, path)?;
                self.of_body.push(Rule { deny_message: written.deny_message.as_str().into(), ..rule });
            }
            Some(plugin::Type::Model(written)) => {
                let action = source!(self, model::Type, &written.r#type, format_args!("{path}.model"));
                let rule = self.rule(plugin, action, path)?;
                self.models.push(rule);
            }
            Some(plugin::Type::Reasoning(written)) => {
                let action = self.amount(written, &format!("{path}.reasoning"))?;
                let rule = self.rule(plugin, action, path)?;
                self.reasoning.push(rule);
            }
            _ => {}
        }
        Ok(())
    }

    fn rule<T>(&mut self, plugin: &block::Plugin, action: T, path: &str) -> Compiled<Rule<T>> {
        let written = plugin.condition.clone().unwrap_or_default();
        let chooses = matches!(plugin.r#type, Some(block::plugin::Type::Model(_)));
        let compile = if chooses { Condition::compile_choice } else { Condition::compile };
        let compiled = compile(&written, &format!("{path}.condition")).map_err(violations)?;
        self.reads |= compiled.reads();
        let condition = (!matches!(written.r#type, Some(condition::Type::MatchAny(true)))).then_some(compiled);
        Ok(Rule { name: plugin.name.as_str().into(), condition, deny_message: Box::default(), action })
    }

    fn eval<T>(&mut self, compiled: Result<Expression, Vec<octelium_policy::Error>>) -> Compiled<Source<T>> {
        let expression = compiled.map_err(violations)?;
        self.reads |= expression.reads();
        Ok(Source::Eval(Box::new(expression)))
    }

    fn amount(&mut self, written: &block::Reasoning, path: &str) -> Compiled<Source<Reasoning>> {
        let fixed = match &written.r#type {
            Some(reasoning::Type::Eval(text)) => {
                return self.eval(Expression::compile_text(text, &format!("{path}.eval")));
            }
            Some(reasoning::Type::Opa(text)) => {
                return self.eval(Expression::compile_rego(text, &format!("{path}.opa")));
            }
            Some(reasoning::Type::Level(level)) => {
                let level = reasoning::Level::try_from(*level).ok().filter(|level| *level != reasoning::Level::Unset);
                level.and_then(|level| Reasoning::parse(level.as_str_name()))
            }
            Some(reasoning::Type::TokenBudget(tokens)) => (*tokens > 0).then_some(Reasoning::Tokens(*tokens)),
            Some(reasoning::Type::Effort(effort)) => Reasoning::effort(effort),
            None => None,
        };
        fixed.map(Source::Fixed).ok_or_else(|| invalid(path, "is no amount of reasoning"))
    }

    fn prompt(&mut self, written: &plugin::Prompt, path: &str) -> Compiled<Amendment<Source>> {
        let mut text = |written: &Option<prompt::Content>, member: &str| -> Compiled<Source> {
            let written = written.as_ref().and_then(|content| content.r#type.as_ref());
            Ok(source!(self, content::Type, written, format_args!("{path}.{member}.content")))
        };
        match &written.r#type {
            Some(prompt::Type::System(system)) => {
                let mode = match system.mode() {
                    system::Mode::Unset | system::Mode::Prepend => Mode::Prepend,
                    system::Mode::Append => Mode::Append,
                    system::Mode::Replace => Mode::Replace,
                    system::Mode::Strip => return Ok(Amendment::System(Mode::Replace, Source::Fixed(Arc::default()))),
                    system::Mode::Reject => Mode::Reject,
                };
                Ok(Amendment::System(mode, text(&system.content, "system")?))
            }
            Some(prompt::Type::Message(written)) => {
                let role = if written.role() == message::Role::Assistant { Role::Assistant } else { Role::User };
                let position = match written.position() {
                    message::Position::Prepend => Position::Prepend,
                    message::Position::Unset | message::Position::Append => Position::Append,
                    message::Position::NewBefore => Position::NewBefore,
                    message::Position::NewAfter => Position::NewAfter,
                };
                let selector = match written.selector() {
                    message::Selector::Unset | message::Selector::Last => Selector::Last,
                    message::Selector::First => Selector::First,
                    message::Selector::All => Selector::All,
                };
                Ok(Amendment::Message(Message { role, position, selector }, text(&written.content, "message")?))
            }
            None => Err(invalid(path, "needs `system` or `message`")),
        }
    }

    fn tools(&mut self, written: &plugin::Tools, path: &str) -> Compiled<Tools<Source>> {
        let choice = match written.choice() {
            tools::Choice::Unset | tools::Choice::Preserve => Choice::Preserve,
            tools::Choice::None => Choice::None,
            tools::Choice::Auto => Choice::Auto,
        };
        let mut all = Tools { filters: Vec::new(), first: Vec::new(), last: Vec::new(), choice };
        for (index, one) in written.filters.iter().enumerate() {
            let path = format!("{path}.filters[{index}]");
            let pattern = match &one.r#match {
                Some(filter::Match::Name(pattern)) => Pattern::Name(pattern.as_str().into()),
                Some(filter::Match::Type(pattern)) => Pattern::Type(pattern.as_str().into()),
                None => return Err(invalid(&path, "needs `name` or `type`")),
            };
            let decision = match one.decision() {
                filter::Decision::Allow => Decision::Allow,
                filter::Decision::Unset | filter::Decision::Remove => Decision::Remove,
                filter::Decision::Deny => Decision::Deny,
                filter::Decision::Replace => {
                    let written = one.replace.as_ref().and_then(|replace| replace.r#type.as_ref());
                    Decision::Replace(source!(self, filter::replace::Type, written, format_args!("{path}.replace")))
                }
            };
            all.filters.push(Filter(pattern, decision));
        }
        for (index, one) in written.tools.iter().enumerate() {
            let list = if one.position() == tool::Position::Prepend { &mut all.first } else { &mut all.last };
            list.push(source!(self, tool::Type, &one.r#type, format_args!("{path}.tools[{index}]")));
        }
        Ok(all)
    }
}

fn invalid(path: &str, message: &str) -> Vec<Violation> {
    vec![Violation { path: path.to_owned(), message: message.to_owned() }]
}
