//! Writes Lua values as JSON.

use mlua::{BorrowedBytes, Error, FromLua, Lua, LuaString, Nil, Result, Table, Value};
use serde::Serialize;

use super::{DIGITS, IS_ARRAY, Json, LITERALS, OFFSET, TEXT, reader::Reader};
use crate::lua::{library::check_length, meter};

/// Tables within tables. A table that contains itself ends here too.
const DEPTH_MAX: usize = 128;
/// Members of the objects that are being written. Each takes two of the VM's million references while it is sorted.
const MEMBERS_MAX: usize = 100_000;

impl Json {
    /// Encodes a value. `expand` is called for each table that may be a lazy one of `ctx`.
    pub fn encode(&self, lua: &Lua, value: &Value, expand: &dyn Fn(&Table) -> Result<()>) -> Result<Vec<u8>> {
        let mut encoder = Encoder { lua, json: self, expand, out: Vec::with_capacity(1024), members: 0 };
        encoder.value(value, 0)?;
        Ok(encoder.out)
    }
}

struct Encoder<'a> {
    lua: &'a Lua,
    json: &'a Json,
    expand: &'a dyn Fn(&Table) -> Result<()>,
    out: Vec<u8>,
    members: usize,
}

impl Encoder<'_> {
    fn value(&mut self, value: &Value, depth: usize) -> Result<()> {
        meter::step(self.lua)?;
        match value {
            Value::Nil | Value::LightUserData(_) => self.scalar(()),
            Value::Boolean(value) => self.scalar(value),
            Value::Integer(number) => self.number(*number as f64, number),
            Value::Number(number) if number.is_finite() => self.number(*number, number),
            Value::Number(_) => Err(Error::runtime("JSON has no NaN and no infinity")),
            Value::String(text) => self.string(&text.as_bytes()),
            Value::Table(table) if depth < DEPTH_MAX => self.table(table, depth + 1),
            Value::Table(_) => Err(Error::runtime(format!("a table contains itself or nests deeper than {DEPTH_MAX}"))),
            other => Err(Error::runtime(format!("JSON has no {}", other.type_name()))),
        }?;
        check_length(self.out.len())
    }

    fn scalar(&mut self, value: impl Serialize) -> Result<()> {
        serde_json::to_writer(&mut self.out, &value).map_err(Error::runtime)
    }

    fn number(&mut self, double: f64, number: impl Serialize) -> Result<()> {
        let Some(digits) = self.json.large_numbers.borrow().digits(double)? else { return self.scalar(number) };
        self.out.extend_from_slice(&digits.as_bytes());
        Ok(())
    }

    fn string(&mut self, bytes: &[u8]) -> Result<()> {
        check_length(self.out.len() + bytes.len())?;
        self.scalar(String::from_utf8_lossy(bytes))
    }

    fn table(&mut self, table: &Table, depth: usize) -> Result<()> {
        let mut metatable = table.metatable();
        if metatable.as_ref() == Some(&self.json.lazy) {
            let text: BorrowedBytes = table.raw_get(TEXT)?;
            Reader::new(&text, table.raw_get(OFFSET)?).copy_container(&mut self.out);
            return Ok(());
        }
        if let Some(known) = &metatable {
            if let Some(digits) = known.raw_get::<Option<LuaString>>(DIGITS)? {
                self.out.extend_from_slice(&digits.as_bytes());
                return Ok(());
            }
            (self.expand)(table)?;
            metatable = table.metatable();
        }
        let (is_array, literals): (bool, Option<Table>) = match &metatable {
            Some(metatable) => (metatable.raw_get(IS_ARRAY)?, metatable.raw_get(LITERALS)?),
            None => (false, None),
        };
        let outer_members = self.members;
        let (mut members, mut indexes) = (Vec::new(), Vec::new());
        table.for_each(|key: Value, value: Value| {
            meter::step(self.lua)?;
            match key {
                Value::Integer(index @ 1..) => indexes.push(index),
                key => members.push((self.name(key)?, value)),
            }
            Ok(())
        })?;
        let length = indexes.iter().copied().max().unwrap_or(0);
        if members.is_empty() && usize::try_from(length) == Ok(indexes.len()) && (length > 0 || is_array) {
            return self.array(table, indexes.len(), literals.as_ref(), depth);
        }
        for index in indexes {
            members.push((self.name(Value::Integer(index))?, table.raw_get(index)?));
        }
        if let Some(literals) = &literals {
            literals.for_each(|key: Value, literal: LuaString| {
                if literal == "null" {
                    members.push((self.name(key)?, Nil));
                }
                Ok(())
            })?;
        }
        let source = match &metatable {
            Some(metatable) => metatable.raw_get::<Option<LuaString>>(TEXT)?.zip(metatable.raw_get(OFFSET)?),
            None => None,
        };
        self.object(members, source, literals.as_ref(), depth)?;
        self.members = outer_members;
        Ok(())
    }

    /// The name of one more member.
    fn name(&mut self, key: Value) -> Result<BorrowedBytes> {
        self.members += 1;
        if self.members > MEMBERS_MAX {
            return Err(Error::runtime(format!("an object has more than {MEMBERS_MAX} members")));
        }
        BorrowedBytes::from_lua(key, self.lua).map_err(|_| Error::runtime("a key is neither a string nor a number"))
    }

    fn array(&mut self, table: &Table, length: usize, literals: Option<&Table>, depth: usize) -> Result<()> {
        self.out.push(b'[');
        for index in 1..=length {
            if index > 1 {
                self.out.push(b',');
            }
            let literal = literals.map_or(Ok(None), |literals| literals.raw_get(index))?;
            self.member(&table.raw_get(index)?, literal, depth)?;
        }
        self.out.push(b']');
        Ok(())
    }

    /// Writes the members that `source` has, a text and an offset, in its order. The others follow, sorted by name.
    fn object(
        &mut self,
        mut members: Vec<(BorrowedBytes, Value)>,
        source: Option<(LuaString, usize)>,
        literals: Option<&Table>,
        depth: usize,
    ) -> Result<()> {
        members.sort_unstable_by(|a, b| a.0[..].cmp(&b.0[..]));
        if members.windows(2).any(|pair| pair[0].0[..] == pair[1].0[..]) {
            return Err(Error::runtime("a key appears twice, as a number and as a string"));
        }
        let text = source.as_ref().map(|(text, offset)| (text.as_bytes(), *offset));
        let (mut order, mut is_new) = (Vec::with_capacity(members.len()), vec![true; members.len()]);
        if let Some((text, offset)) = &text {
            let mut reader = Reader::new(text, *offset);
            reader.take();
            while reader.has_member() {
                meter::step(self.lua)?;
                let key = reader.key();
                let name = key.value();
                if let Ok(index) = members.binary_search_by(|(other, _)| other[..].cmp(&name[..])) {
                    order.push((index, Some(key)));
                    is_new[index] = false;
                }
                reader.skip();
            }
        }
        order.extend((0..members.len()).filter(|index| is_new[*index]).map(|index| (index, None)));
        self.out.push(b'{');
        for (written, (index, key)) in order.into_iter().enumerate() {
            if written > 0 {
                self.out.push(b',');
            }
            let (name, value) = &members[index];
            match key {
                Some(key) => key.copy(&mut self.out),
                None => self.string(name)?,
            }
            self.out.push(b':');
            self.member(value, literals.map_or(Ok(None), |literals| literals.raw_get(name))?, depth)?;
        }
        self.out.push(b'}');
        Ok(())
    }

    /// Writes a value, as the literal that it was decoded from if it still has that value.
    fn member(&mut self, value: &Value, literal: Option<String>, depth: usize) -> Result<()> {
        let Some(literal) = literal else { return self.value(value, depth) };
        meter::step(self.lua)?;
        let quoted = literal.starts_with('"').then(|| Reader::new(literal.as_bytes(), 0).string());
        let number = value.as_number().or(value.as_integer().map(|number| number as f64));
        match (value, quoted) {
            (Value::String(text), Some(quoted)) if text.as_bytes()[..] == quoted.value()[..] => {
                quoted.copy(&mut self.out)
            }
            _ if number.is_some() && literal.parse().ok() == number => self.out.extend_from_slice(literal.as_bytes()),
            _ => self.value(value, depth)?,
        }
        check_length(self.out.len())
    }
}
