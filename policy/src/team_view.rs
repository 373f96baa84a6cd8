//! What a team's rules see of a Service that isn't the team's: its name and mode. With more, the team could learn that Service's
//! configuration from which of its own Users' requests pass.

use std::cell::OnceCell;

use crate::{Context, Subject, Value};

/// Calls `evaluate` with the context as the rules of `team` see it.
#[inline]
pub(crate) fn with<T>(team: Option<&str>, ctx: &Context<'_>, evaluate: impl FnOnce(&Context<'_>) -> T) -> T {
    let Some(team) = team else { return evaluate(ctx) };
    let seen = |whole| Seen { whole, namespace: ctx.namespace, team, abridged: OnceCell::new() };
    let all = [ctx.service, ctx.namespace, ctx.upstream].map(|whole| whole.map(seen));
    let [service, namespace, upstream] = all.each_ref().map(|seen| seen.as_ref().map(|seen| seen as &dyn Subject));
    evaluate(&Context { service, namespace, upstream, ..*ctx })
}

struct Seen<'a> {
    whole: &'a dyn Subject,
    /// That of the Service.
    namespace: Option<&'a dyn Subject>,
    team: &'a str,
    abridged: OnceCell<Value>,
}

impl Subject for Seen<'_> {
    fn value(&self) -> &Value {
        let (whole, namespace) = (self.whole.value(), self.namespace.and_then(|it| at(it.value(), "metadata", "name")));
        if matches!(namespace, Some(Value::String(name)) if **name == *self.team) {
            return whole;
        }
        self.abridged.get_or_init(|| {
            let keep = |(outer, inner)| Some((outer, Value::map([(inner, at(whole, outer, inner)?.clone())])));
            Value::map([("metadata", "name"), ("spec", "mode")].into_iter().filter_map(keep))
        })
    }
}

fn at<'v>(value: &'v Value, outer: &str, inner: &str) -> Option<&'v Value> {
    [outer, inner].into_iter().try_fold(value, |value, key| match value {
        Value::Map(map) => map.get(key),
        _ => None,
    })
}
