//! The parts of `input` that a module reads: checked against the schema of `ctx`, and read as CEL reads them.

use super::{
    lower::InputPath,
    syntax::{Position, Refusal},
};
use crate::{
    Budget, EvalError, Reads, Value,
    access::{Access, CtxNode, HttpField, Input},
    lower::did_you_mean,
    schema::{self, Ty},
};

/// One part of `input`.
#[derive(Debug)]
pub(super) struct Selection {
    /// `None` for all of `input`.
    access: Option<Access>,
    /// The names that lead on from there.
    rest: Vec<String>,
    is_presence: bool,
}

impl Selection {
    pub(super) fn new(InputPath { path, is_presence, at }: &InputPath) -> Result<Self, Refusal> {
        let (mut access, mut ty, mut rest) = (None, Ty::Dyn, Vec::new());
        for name in path {
            let unknown = |of: &dyn std::fmt::Display, known: Vec<String>| Refusal {
                hint: did_you_mean(name, known.iter().map(String::as_str)),
                ..Refusal::new(*at, format!("`{of}` has no field `{name}`"))
            };
            let (next, next_ty) = match (access, &ty) {
                (None, _) if name == "ctx" => (Access::Whole(CtxNode::Ctx), Ty::Node(CtxNode::Ctx)),
                (None, _) if name == "attrs" => (Access::Attrs(Vec::new()), Ty::Dyn),
                (None, _) => {
                    let hint = Some("it has `ctx` and `attrs`".to_owned());
                    return Err(Refusal { hint, ..unknown(&"input", Vec::new()) });
                }
                (_, Ty::Node(node)) => {
                    schema::child(*node, name).ok_or_else(|| unknown(&ty, schema::children(*node)))?.access()
                }
                (Some(Access::Http(via, HttpField::Headers)), _) => {
                    (Access::Header(via, name.to_ascii_lowercase().into()), Ty::String)
                }
                (Some(Access::Http(via, HttpField::QueryParams)), _) => {
                    (Access::QueryParam(via, name.as_str().into()), Ty::String)
                }
                (Some(access), _) => {
                    let is_header = matches!(access, Access::Http(_, HttpField::HeadersAll));
                    rest.push(if is_header { name.to_ascii_lowercase() } else { name.clone() });
                    (access, member_type(&ty, name).map_err(|known| unknown(&ty, known))?)
                }
            };
            (access, ty) = (Some(next), next_ty);
        }
        Ok(Self { access, rest, is_presence: *is_presence })
    }

    pub(super) fn reads(&self) -> Reads {
        match (&self.access, self.is_presence) {
            (None | Some(Access::Whole(CtxNode::Ctx)), true) => Reads::default(),
            (Some(Access::Whole(_)), true) => Reads { request: true, ..Reads::default() },
            (Some(access), _) => access.reads(),
            (None, false) => Access::Whole(CtxNode::Ctx).reads(),
        }
    }

    /// Whether it reads the body as a part of something larger.
    pub(super) fn includes_body(&self) -> bool {
        matches!(self.access, None | Some(Access::Whole(_))) && self.reads().body
    }

    /// The value, or `true` if only its presence matters; [`EvalError::Missing`] if there is none.
    pub(super) fn read(&self, input: Input<'_>, budget: &mut Budget) -> Result<Value, EvalError> {
        match (&self.access, self.is_presence) {
            (None, true) => Ok(Value::Bool(true)),
            (None, false) => {
                let ctx = input.read(&Access::Whole(CtxNode::Ctx), budget)?.into_value();
                Ok(Value::map([("ctx", ctx)].into_iter().chain(input.attrs.map(|attrs| ("attrs", attrs.clone())))))
            }
            (Some(node @ Access::Whole(_)), true) => {
                input.has(node, budget)?.then_some(Value::Bool(true)).ok_or(EvalError::Missing)
            }
            (Some(access), _) => descend(&input.read(access, budget)?.into_value(), &self.rest, self.is_presence)
                .map_err(|error| input.or_withheld(error, access, &self.rest)),
        }
    }
}

/// Whether `path` leads to a part of `input` that contains the body, and `name` is one of its fields.
pub(super) fn narrows(path: &[String], name: &str) -> bool {
    let select = |path| Selection::new(&InputPath { path, is_presence: false, at: Position::START });
    select(path.to_vec()).is_ok_and(|whole| whole.includes_body())
        && select([path, &[name.to_owned()]].concat()).is_ok()
}

/// The type of a member. The error has the names that there are.
fn member_type(of: &Ty, name: &str) -> Result<Ty, Vec<String>> {
    match of {
        Ty::Dyn => Ok(Ty::Dyn),
        Ty::Map(values) => Ok((**values).clone()),
        Ty::Message(message) => match message.get_field_by_name(name) {
            Some(field) => Ok(Ty::of_field(&field)),
            None => Err(message.fields().map(|field| field.name().to_owned()).collect()),
        },
        _ => Err(Vec::new()),
    }
}

/// Follows `path`. Unlike in CEL, a member of something that is no map is merely missing.
pub(super) fn descend(value: &Value, path: &[String], is_presence: bool) -> Result<Value, EvalError> {
    let found = path.iter().try_fold(value, |value, name| match value {
        Value::Map(map) => map.get(name),
        _ => None,
    });
    found.map(|value| if is_presence { Value::Bool(true) } else { value.clone() }).ok_or(EvalError::Missing)
}
