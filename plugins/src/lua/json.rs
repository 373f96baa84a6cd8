//! JSON for scripts.
//!
//! A text is checked as a whole, but decoded one level at a time: a nested object or array is a lazy table that holds
//! the text and an offset until the script touches it. Encoding copies what wasn't touched from the text. The
//! metatable of a touched table remembers what Lua can't hold: the order of keys, nulls and the spelling of numbers.

mod check;
mod encode;
mod numbers;
mod reader;

use std::{cell::RefCell, ptr};

use mlua::{Error, Function, LightUserData, Lua, LuaString, Nil, Result, Table, Value};

use self::check::check;
pub use self::numbers::LargeNumbers;
use self::reader::Reader;
use super::meter;

/// Keys that no script can make.
const fn private_key(number: usize) -> LightUserData {
    LightUserData(ptr::without_provenance_mut(number))
}
/// In a lazy table, and in the metatable of an object: the text.
const TEXT: LightUserData = private_key(1);
/// Beside [`TEXT`]: where the value begins in the text.
const OFFSET: LightUserData = private_key(2);
/// In a metatable: the table is an array, even if it is empty.
const IS_ARRAY: LightUserData = private_key(3);
/// In a metatable: the JSON text of members that Lua can't hold, by key. These are nulls, numbers that would be
/// written differently, and strings with a lone surrogate. The prelude moves them along with the items of an array.
pub const LITERALS: LightUserData = private_key(4);
/// In a metatable: the table stands for the number with this text.
const DIGITS: LightUserData = private_key(5);

/// The codec of one VM.
pub struct Json {
    /// The metatable of lazy tables.
    pub lazy: Table,
    /// The metatable of arrays.
    pub array: Table,
    /// The `__newindex` of tables with literals: an assignment to a member that was null replaces the null.
    assign: Function,
    /// Those of the running call.
    pub large_numbers: RefCell<LargeNumbers>,
}

impl Json {
    pub fn new(lua: &Lua) -> Result<Self> {
        let assign = lua.create_function(|_, (table, key, value): (Table, Value, Value)| {
            if let Some(metatable) = table.metatable() {
                metatable.raw_get::<Table>(LITERALS)?.raw_set(&key, Nil)?;
            }
            table.raw_set(key, value)
        })?;
        let (lazy, array) = (lua.create_table()?, lua.create_table_from([(IS_ARRAY, true)])?);
        Ok(Self { lazy, array, assign, large_numbers: RefCell::default() })
    }

    /// Decodes a text. The inner error says why it isn't accepted.
    pub fn decode(&self, lua: &Lua, text: &LuaString) -> Result<std::result::Result<Value, String>> {
        let bytes = text.as_bytes();
        if let Err(error) = check(&bytes) {
            return Ok(Err(error));
        }
        let mut reader = Reader::new(&bytes, 0);
        let value = meter::building(lua, || match reader.peek() {
            b'n' => Ok(Nil),
            b'{' | b'[' => {
                let table = lua.create_table_with_capacity(0, 8)?;
                self.read_members(lua, text, reader, &table).map(|()| Value::Table(table))
            }
            _ => Ok(self.read_value(lua, text, &mut reader)?.0),
        });
        value.map(Ok)
    }

    /// Turns a lazy table into an ordinary one.
    pub fn expand(&self, lua: &Lua, table: &Table) -> Result<()> {
        let (text, offset): (LuaString, usize) = (table.raw_get(TEXT)?, table.raw_get(OFFSET)?);
        table.clear()?;
        meter::building(lua, || self.read_members(lua, &text, Reader::new(&text.as_bytes(), offset), table))
    }

    fn read_members(&self, lua: &Lua, text: &LuaString, mut reader: Reader<'_>, table: &Table) -> Result<()> {
        let (offset, is_array) = (reader.offset(), reader.take() == b'[');
        let mut literals = None;
        let mut index = 0;
        while reader.has_member() {
            meter::step(lua)?;
            index += 1;
            let key =
                if is_array { Value::Integer(index) } else { Value::String(lua.create_string(reader.key().value())?) };
            let (value, literal) = match self.read_value(lua, text, &mut reader)? {
                // In an array null stays `json.null`: at a nil `ipairs` would stop, and miss the rest.
                (Value::LightUserData(_), _) if !is_array => (Nil, Some(&b"null"[..])),
                read => read,
            };
            if let Some(literal) = literal {
                let literals = match &literals {
                    Some(literals) => literals,
                    None => literals.insert(lua.create_table()?),
                };
                literals.raw_set(&key, lua.create_string(literal)?)?;
            }
            table.raw_set(key, value)?;
        }
        if is_array && literals.is_none() {
            return table.set_metatable(Some(self.array.clone()));
        }
        let metatable = lua.create_table_with_capacity(0, 2)?;
        if is_array {
            metatable.raw_set(IS_ARRAY, true)?;
        } else {
            metatable.raw_set(TEXT, text)?;
            metatable.raw_set(OFFSET, offset)?;
        }
        if let Some(literals) = literals {
            metatable.raw_set(LITERALS, literals)?;
            metatable.raw_set("__newindex", &self.assign)?;
        }
        table.set_metatable(Some(metatable))
    }

    /// The next value, and its text if encoding the value wouldn't restore it.
    fn read_value<'t>(
        &self,
        lua: &Lua,
        text: &LuaString,
        reader: &mut Reader<'t>,
    ) -> Result<(Value, Option<&'t [u8]>)> {
        let value = match reader.peek() {
            b'"' => {
                let quoted = reader.string();
                let literal = quoted.has_lone_surrogate().then_some(quoted.text);
                return Ok((Value::String(lua.create_string(quoted.value())?), literal));
            }
            b'{' | b'[' => {
                let table = lua.create_table_with_capacity(0, 2)?;
                table.raw_set(TEXT, text)?;
                table.raw_set(OFFSET, reader.offset())?;
                table.set_metatable(Some(self.lazy.clone()))?;
                reader.skip();
                Value::Table(table)
            }
            _ => match reader.literal() {
                "null" => Value::NULL,
                "true" => Value::Boolean(true),
                "false" => Value::Boolean(false),
                digits => {
                    let number: f64 = digits.parse().map_err(Error::runtime)?;
                    self.large_numbers.borrow_mut().remember(lua, number, digits)?;
                    let literal = (!numbers::is_canonical(number, digits)).then_some(digits.as_bytes());
                    return Ok((Value::Number(number), literal));
                }
            },
        };
        Ok((value, None))
    }
}

/// A value that is encoded as these digits. The inner error says that they aren't a number.
pub fn number(lua: &Lua, digits: &Value) -> Result<std::result::Result<Table, &'static str>> {
    let is_number = |text: &[u8]| text.iter().all(|byte| b"0123456789+-.eE".contains(byte)) && check(text).is_ok();
    if !digits.as_string().is_some_and(|digits| is_number(&digits.as_bytes())) {
        return Ok(Err("expected a string with a JSON number"));
    }
    let table = lua.create_table()?;
    table.set_metatable(Some(lua.create_table_from([(DIGITS, digits)])?))?;
    table.set_readonly(true);
    Ok(Ok(table))
}

/// Decodes and encodes a text as a script would that touches `levels` levels of it. For tests and fuzzing.
///
/// # Errors
/// If the text isn't accepted.
pub fn json_round_trip(text: &[u8], levels: u8) -> std::result::Result<Vec<u8>, String> {
    fn touch(lua: &Lua, json: &Json, value: &Value, levels: u8) -> Result<()> {
        let (Value::Table(table), Some(levels)) = (value, levels.checked_sub(1)) else { return Ok(()) };
        if table.metatable().as_ref() == Some(&json.lazy) {
            json.expand(lua, table)?;
        }
        table.for_each(|_: Value, member: Value| touch(lua, json, &member, levels))
    }
    thread_local! {
        static LUA: Lua = Lua::new();
    }
    let result = LUA.with(|lua| {
        let json = Json::new(lua)?;
        let value = json.decode(lua, &lua.create_string(text)?)?.map_err(Error::runtime)?;
        touch(lua, &json, &value, levels)?;
        json.encode(lua, &value, &|_| Ok(()))
    });
    result.map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use proptest::{
        collection::{btree_map, vec},
        prelude::*,
        test_runner::RngSeed,
    };
    use serde_json::Value;

    fn values() -> impl Strategy<Value = Value> {
        const TEXT: &str = r#"[a"\\\]}{, \nä\x01😀]{0,5}"#;
        let scalars = prop_oneof![
            any::<Option<bool>>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            any::<i16>().prop_map(Value::from),
            any::<i16>().prop_map(|number| Value::from(f64::from(number) + 0.25)),
            TEXT.prop_map(Value::from),
        ];
        scalars.prop_recursive(4, 40, 5, |inner| {
            prop_oneof![
                vec(inner.clone(), 0..5).prop_map(Value::from),
                btree_map(TEXT, inner, 0..5).prop_map(Value::from_iter)
            ]
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_round_trip_keeps_the_value_however_much_is_touched(value in values(), levels in 0..7_u8) {
            let value = Value::from([value]);
            let encoded = super::json_round_trip(format!("{value:#}").as_bytes(), levels).unwrap();
            prop_assert_eq!(String::from_utf8(encoded).unwrap(), value.to_string());
        }
    }

    #[test]
    fn a_long_array_is_not_cut() {
        let text = Value::from_iter(0..6000).to_string().into_bytes();
        assert_eq!(super::json_round_trip(&text, 1), Ok(text));
    }
}
