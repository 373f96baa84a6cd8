//! Keeps the digits of JSON numbers, which Lua holds as doubles.

use std::io::Cursor;

use mlua::{Error, Lua, LuaString, Result, Table, Value};

/// From here on, one double stands for several integers.
const LARGE: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;

/// Whether `number` is encoded as the `digits` that it was decoded from.
pub fn is_canonical(number: f64, digits: &str) -> bool {
    if number.fract() == 0.0 {
        return number.abs() < LARGE && digits != "-0" && !digits.contains(['.', 'e', 'E']);
    }
    let mut out = Cursor::new([0; 32]);
    serde_json::to_writer(&mut out, &number).is_ok() && out.get_ref()[..out.position() as usize] == *digits.as_bytes()
}

/// The digits of the large numbers that one call has decoded, so that an ID survives being moved to another place.
///
/// The table is in the VM, where its memory is counted. It has `false` for a double that stands for several numbers.
#[derive(Default)]
pub struct LargeNumbers(Option<Table>);

impl LargeNumbers {
    pub fn remember(&mut self, lua: &Lua, number: f64, digits: &str) -> Result<()> {
        if number.abs() < LARGE {
            return Ok(());
        }
        let known = match &self.0 {
            Some(known) => known,
            None => self.0.insert(lua.create_table()?),
        };
        match known.raw_get(number)? {
            Value::Nil => known.raw_set(number, digits),
            Value::String(same) if same == digits => Ok(()),
            _ => known.raw_set(number, false),
        }
    }

    /// The digits that `number` was decoded from. If that is ambiguous it fails: a guess could be somebody else's ID.
    pub fn digits(&self, number: f64) -> Result<Option<LuaString>> {
        let Some(known) = self.0.as_ref().filter(|_| number.abs() >= LARGE) else { return Ok(None) };
        match known.raw_get(number)? {
            Value::Nil => Ok(None),
            Value::String(digits) => Ok(Some(digits)),
            _ => Err(Error::runtime(
                "a number above 2^53 was moved, and Lua can't tell it from another that was decoded; \
                 leave it in its table, and use table.remove, table.insert or table.sort there",
            )),
        }
    }
}
