//! The library's values: their cost, and conversions from and to ours.

use std::sync::Arc;

use regorus::{Value as Rego, value::Object};

use crate::{Budget, EvalError, Value};

/// The most levels of a value: those of a JSON body, and some around it.
const DEPTH_MAX: usize = 160;
/// The most bits of an integer.
pub(super) const NUMBER_BITS_MAX: u64 = 4096;
/// The cost of an array, set or object beside that of its members.
const COLLECTION_UNITS: u64 = 4;

/// Charges a value at its full size: a unit for each member and for each 16 bytes of text. Returns that cost.
pub(super) fn weigh(value: &Rego, budget: &mut Budget) -> Result<u64, EvalError> {
    let before = budget.left();
    weigh_at(value, 0, budget)?;
    Ok(before - budget.left())
}

fn weigh_at(value: &Rego, depth: usize, budget: &mut Budget) -> Result<(), EvalError> {
    if depth > DEPTH_MAX {
        return Err(EvalError::Invalid("a value is nested too deeply"));
    }
    let mut member = |member| weigh_at(member, depth + 1, budget);
    match value {
        Rego::Array(items) => items.iter().try_for_each(member)?,
        Rego::Set(items) => items.iter().try_for_each(member)?,
        Rego::Object(entries) => {
            for (key, value) in entries.iter() {
                member(key)?;
                member(value)?;
            }
        }
        Rego::String(text) => return budget.spend_bytes(text.len()),
        _ => {
            let bits = bits(value);
            return if bits > NUMBER_BITS_MAX { Err(EvalError::Overflow) } else { budget.spend(1 + bits / 64) };
        }
    }
    budget.spend(COLLECTION_UNITS)
}

/// The length of an integer in bits; 0 for anything else.
pub(super) fn bits(value: &Rego) -> u64 {
    let Rego::Number(number) = value else { return 0 };
    match number.as_i64() {
        Some(small) => u64::from(u64::BITS - small.unsigned_abs().leading_zeros()),
        None => number.as_big().map_or(0, |big| big.bits()),
    }
}

/// The number of members of an array, set or object.
pub(super) fn length(value: &Rego) -> Option<u64> {
    match value {
        Rego::Array(items) => Some(items.len() as u64),
        Rego::Set(items) => Some(items.len() as u64),
        Rego::Object(entries) => Some(entries.len() as u64),
        _ => None,
    }
}

/// The members of an array or set.
pub(super) fn items(value: &Rego) -> Box<dyn Iterator<Item = &Rego> + '_> {
    match value {
        Rego::Array(items) => Box::new(items.iter()),
        Rego::Set(items) => Box::new(items.iter()),
        _ => Box::new(std::iter::empty()),
    }
}

/// Converts a value of `input`, at the cost of [`weigh`].
pub(super) fn to_rego(value: &Value, budget: &mut Budget) -> Result<Rego, EvalError> {
    convert(value, number, budget)
}

/// As [`to_rego`], for a value that was read from a text. There `1.0` stays a float, as a literal does.
pub(super) fn parsed_to_rego(value: &Value, budget: &mut Budget) -> Result<Rego, EvalError> {
    convert(value, |float| Ok(float.into()), budget)
}

fn convert(value: &Value, float: fn(f64) -> Result<Rego, EvalError>, budget: &mut Budget) -> Result<Rego, EvalError> {
    let text =
        |text: &Arc<str>, budget: &mut Budget| budget.spend_bytes(text.len()).map(|()| Rego::String(text.clone()));
    let (converted, cost) = match value {
        Value::String(value) => return text(value, budget),
        Value::Null => (Rego::Null, 1),
        Value::Bool(value) => ((*value).into(), 1),
        Value::Int(value) => ((*value).into(), 1),
        Value::UInt(value) => ((*value).into(), 1),
        Value::Double(value) => (float(*value)?, 1),
        Value::List(items) => {
            let items = items.iter().map(|item| convert(item, float, budget));
            (items.collect::<Result<Vec<_>, _>>()?.into(), COLLECTION_UNITS)
        }
        Value::Map(map) => {
            let entries = map.iter().map(|(key, value)| Ok((text(key, budget)?, convert(value, float, budget)?)));
            (entries.collect::<Result<Object, EvalError>>()?.into(), COLLECTION_UNITS)
        }
        Value::Bytes(_) | Value::Timestamp(_) | Value::Duration(_) | Value::Type(_) => {
            return Err(EvalError::Invalid("the input is not JSON"));
        }
    };
    budget.spend(cost).map(|()| converted)
}

/// Rego has one type of number, so `8080.0` of `attrs` must print and index as `8080`.
pub(super) fn number(value: f64) -> Result<Rego, EvalError> {
    const EXACT_MAX: f64 = (1u64 << f64::MANTISSA_DIGITS) as f64;
    if !value.is_finite() {
        return Err(EvalError::Overflow);
    }
    Ok(if value.fract() == 0.0 && value.abs() <= EXACT_MAX { (value as i64).into() } else { value.into() })
}

/// Whether a number is held as a float, as the literal `1.0` is. The library shows that only by the decimals that it prints.
pub(super) fn is_float(value: &Rego) -> bool {
    value.as_number().is_ok_and(|number| number.format_decimal_with_width(1).contains('.'))
}

/// `1` for `1.0`, and any other value as it is. OPA forgets the spelling of a number when it computes.
pub(super) fn computed(value: &Rego) -> Rego {
    let whole = value.as_number().ok().and_then(|number| number.as_i64());
    whole.filter(|whole| whole.unsigned_abs() <= 1 << f64::MANTISSA_DIGITS).map_or_else(|| value.clone(), Rego::from)
}

/// Converts a result, which was paid for when it was made. A set becomes a list.
pub(super) fn from_rego(value: &Rego) -> Result<Value, EvalError> {
    Ok(match value {
        Rego::Undefined => return Err(EvalError::Missing),
        Rego::Null => Value::Null,
        Rego::Bool(value) => Value::Bool(*value),
        Rego::String(text) => Value::String(text.clone()),
        Rego::Number(number) => {
            let whole = number.as_i64().map(Value::Int).or_else(|| number.as_u64().map(Value::UInt));
            whole.or_else(|| number.as_f64().map(Value::Double)).ok_or(EvalError::Overflow)?
        }
        Rego::Array(_) | Rego::Set(_) => Value::list(items(value).map(from_rego).collect::<Result<_, _>>()?),
        Rego::Object(entries) => {
            let entries = entries.iter().map(|(key, value)| match key {
                Rego::String(key) => Ok((key.clone(), from_rego(value)?)),
                _ => Err(EvalError::Invalid("a key of the result is not a string")),
            });
            Value::Map(Arc::new(entries.collect::<Result<_, _>>()?))
        }
    })
}
