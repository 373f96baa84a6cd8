//! Arithmetic, and numbers in text.

use std::collections::BTreeSet;

use regorus::Value as Rego;

use super::{Builtin, REFUSED, UNSUPPORTED, collections::members, string};
use crate::{
    EvalError,
    rego::{
        evaluation::Evaluation,
        values::{self, NUMBER_BITS_MAX, bits, computed, items},
    },
};

/// The cost of one operation on a fraction.
const FRACTION_UNITS: u64 = 8;

pub(super) const ALL: &[Builtin] = &[
    Builtin::weighed("sum", 1, |args, evaluation| fold("+", 0, &args[0], evaluation)),
    Builtin::weighed("product", 1, |args, evaluation| fold("*", 1, &args[0], evaluation)),
    Builtin::weighed("to_number", 1, |args, _| to_number(&args[0])),
    Builtin::weighed("units.parse", 1, |args, _| parse_units(string(&args[0])?)),
    Builtin::weighed("units.parse_bytes", 1, |args, _| parse_bytes(string(&args[0])?)),
];

/// Applies an operator to two numbers or two sets. In OPA, operators are builtins, and their errors are those of builtins.
pub(in crate::rego) fn operate(
    sign: &'static str,
    left: &Rego,
    right: &Rego,
    evaluation: &mut Evaluation,
) -> Result<Rego, EvalError> {
    let (left, right) = (&computed(left), &computed(right));
    let (first, second) = match (sign, left, right) {
        ("|", Rego::Set(_), Rego::Set(_)) => {
            return Ok(items(left).chain(items(right)).cloned().collect::<BTreeSet<_>>().into());
        }
        ("&" | "-", Rego::Set(_), Rego::Set(other)) => {
            let kept = items(left).filter(|item| other.contains(item) == (sign == "&"));
            return Ok(kept.cloned().collect::<BTreeSet<_>>().into());
        }
        ("+" | "-" | "*" | "/", Rego::Number(first), Rego::Number(second)) => (first, second),
        ("%", Rego::Number(first), Rego::Number(second)) if first.is_integer() && second.is_integer() => {
            (first, second)
        }
        _ => return Err(EvalError::Overload(sign)),
    };
    if matches!(sign, "/" | "%") && *right == 0.into() {
        return Err(EvalError::DivisionByZero);
    }
    if !first.is_integer() || !second.is_integer() {
        evaluation.budget.spend(FRACTION_UNITS)?;
        if let Some(result) = in_decimal(sign, &first.format_decimal(), &second.format_decimal()) {
            return result;
        }
    }
    let result = match sign {
        "+" => first.add(second),
        "-" => first.sub(second),
        "*" => first.mul(second),
        "/" => first.clone().divide(second),
        _ => first.clone().modulo(second),
    };
    result.map(|number| computed(&number.into())).map_err(|_| EvalError::Overflow)
}

/// OPA computes with more bits than a float has, so `0.1 + 0.2` is `0.3` there. `None` if there are too many digits.
fn in_decimal(sign: &str, left: &str, right: &str) -> Option<Result<Rego, EvalError>> {
    let (left, right) = (decimal(left)?, decimal(right)?);
    let exponent = left.1.min(right.1);
    let (digits, exponent) = match sign {
        "+" => (scaled(left, exponent)?.checked_add(scaled(right, exponent)?)?, exponent),
        "-" => (scaled(left, exponent)?.checked_sub(scaled(right, exponent)?)?, exponent),
        "*" => (left.0.checked_mul(right.0)?, left.1 + right.1),
        _ => return Some(fraction(scaled(left, exponent)? as f64 / scaled(right, exponent)? as f64)),
    };
    from_decimal(digits, exponent)
}

fn from_decimal(digits: i128, exponent: i32) -> Option<Result<Rego, EvalError>> {
    match scaled((1, 0), exponent) {
        Some(one) if digits % one == 0 => Some(Ok((digits / one).into())),
        _ => format!("{digits}e{exponent}").parse().ok().map(fraction),
    }
}

/// From 2^53, a float would be another integer than OPA's.
fn fraction(value: f64) -> Result<Rego, EvalError> {
    if value.abs() < 2f64.powi(53) { values::number(value) } else { Err(EvalError::Overflow) }
}

/// The digits of a well-formed number, and the power of ten that they are multiplied by.
fn decimal(text: &str) -> Option<(i128, i32)> {
    let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let exponent = i32::from(exponent.parse::<i16>().ok()?) - i32::try_from(fraction.len()).ok()?;
    Some(([whole, fraction].concat().parse().ok()?, exponent))
}

/// The digits for a lower exponent.
fn scaled((digits, exponent): (i128, i32), lower: i32) -> Option<i128> {
    digits.checked_mul(10i128.checked_pow((exponent - lower).try_into().ok()?)?)
}

fn fold(sign: &'static str, start: i64, numbers: &Rego, evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    // With a fraction among them, OPA rounds as a float does.
    let has_fraction = items(numbers).any(|number| number.as_number().is_ok_and(|number| !number.is_integer()));
    let bits_max = if has_fraction { f64::MANTISSA_DIGITS.into() } else { NUMBER_BITS_MAX };
    members(numbers)?.try_fold(start.into(), |result, number| {
        number.as_number().map_err(|_| REFUSED)?;
        let result = operate(sign, &result, number, evaluation)?;
        if bits(&result) > bits_max { Err(EvalError::Overflow) } else { Ok(result) }
    })
}

fn to_number(value: &Rego) -> Result<Rego, EvalError> {
    let text = match value {
        Rego::Null => return Ok(0.into()),
        Rego::Bool(value) => return Ok(i64::from(*value).into()),
        Rego::Number(_) => return Ok(value.clone()),
        _ => string(value)?,
    };
    let whole = decimal(text).and_then(|number| scaled(number, 0));
    match (text.parse::<f64>(), whole) {
        (Ok(number), _) if text.ends_with(".0") && number.abs() < 2f64.powi(53) => Ok(number.into()),
        (Ok(_), Some(whole)) => Ok(whole.into()),
        (Ok(number), None) if !number.is_finite() => Err(REFUSED),
        (Ok(number), None) if number.abs() < i128::MAX as f64 => values::number(number),
        (Ok(_), None) => Err(UNSUPPORTED),
        // Go also reads `1_000` and `0x1p4`.
        (Err(_), _) if text.replace('_', "").parse::<f64>().is_ok() => Err(UNSUPPORTED),
        (Err(_), _) if text.contains(['p', 'P']) && text.to_ascii_lowercase().contains("0x") => Err(UNSUPPORTED),
        (Err(_), _) => Err(REFUSED),
    }
}

/// Splits `1.5Ki` into its amount and its unit.
fn amount(text: &str) -> Result<((i128, i32), String), EvalError> {
    let text = text.replace('"', "");
    let (number, unit) = text.split_at(text.trim_end_matches(|next: char| next.is_ascii_alphabetic()).len());
    if number.is_empty() || number.parse::<f64>().is_err() {
        return Err(REFUSED);
    }
    Ok((decimal(number).ok_or(EvalError::Overflow)?, unit.to_owned()))
}

/// The factor of a unit in lower case, such as `k` or `ki`.
fn factor(unit: &str) -> Result<i128, EvalError> {
    let (prefix, base) =
        unit.strip_suffix('i').filter(|rest| !rest.is_empty()).map_or((unit, 1000), |rest| (rest, 1024));
    let power = ["", "k", "m", "g", "t", "p", "e"].iter().position(|known| *known == prefix).ok_or(REFUSED)?;
    Ok(i128::pow(base, power as u32))
}

fn parse_units(text: &str) -> Result<Rego, EvalError> {
    /// OPA rounds to this many decimals.
    const DECIMALS_MAX: i32 = 10;
    let ((digits, exponent), unit) = amount(text)?;
    let (digits, exponent) = match unit.as_str() {
        "m" => (digits, exponent - 3),
        _ => (digits.checked_mul(factor(&unit.to_ascii_lowercase())?).ok_or(EvalError::Overflow)?, exponent),
    };
    if exponent >= 0 {
        return scaled((digits, exponent), 0).map(Rego::from).ok_or(EvalError::Overflow);
    }
    let divisor = scaled((1, exponent.max(-DECIMALS_MAX)), exponent).ok_or(EvalError::Overflow)?;
    let rounded = digits / divisor + digits % divisor / ((divisor + 1) / 2);
    from_decimal(rounded, exponent.max(-DECIMALS_MAX)).unwrap_or(Err(EvalError::Overflow))
}

/// OPA multiplies floats of 64 bits and truncates the product, so some amounts come out one byte short.
fn parse_bytes(text: &str) -> Result<Rego, EvalError> {
    let ((digits, exponent), unit) = amount(text)?;
    let unit = unit.to_ascii_lowercase();
    let factor = factor(unit.strip_suffix('b').filter(|rest| !rest.is_empty()).unwrap_or(&unit))?.unsigned_abs();
    let small = |number| u64::try_from(scaled(number, exponent.min(0))?).ok().map(u128::from);
    let (above, below) = small((digits.saturating_abs(), exponent)).zip(small((1, 0))).ok_or(EvalError::Overflow)?;
    // The last bit says whether the division had a remainder, so that the quotient is rounded correctly.
    let shift = above.leading_zeros().saturating_sub(2).min(126);
    let quotient = ((above << shift) / below) << 1 | u128::from((above << shift) % below != 0);
    if above != 0 && quotient >> 65 == 0 {
        return Err(UNSUPPORTED);
    }
    let (mantissa, dropped) = to_64_bits(quotient);
    let (product, more) = to_64_bits(mantissa * factor);
    let bytes = product.checked_shr((shift + 1).checked_sub(dropped + more).ok_or(EvalError::Overflow)?);
    Ok((bytes.unwrap_or_default() as i128 * digits.signum()).into())
}

/// Rounds half to even. Returns the highest 64 bits, and the number of those below them.
fn to_64_bits(value: u128) -> (u128, u32) {
    let dropped = 64u32.saturating_sub(value.leading_zeros());
    let (kept, rest) = (value >> dropped, value & ((1 << dropped) - 1));
    (kept + u128::from(2 * rest + (kept & 1) > 1 << dropped), dropped)
}
