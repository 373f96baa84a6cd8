//! Reads Luau's bytecode, which is all that its compiler tells about the names in a script.
//!
//! Source: `loadsafe` in Luau's `lvmload.cpp`, and `Bytecode.h`.

use std::ops::Range;

/// The versions of the bytecode and of its type information.
const VERSIONS: [u8; 2] = [14, 3];

pub const MOVE: u8 = 6;
pub const GET_GLOBAL: u8 = 7;
pub const SET_GLOBAL: u8 = 8;
pub const GET_UPVALUE: u8 = 9;
pub const GET_MEMBER: u8 = 15;
pub const GET_METHOD: u8 = 20;

/// Whether a second word follows an instruction.
fn has_aux(opcode: u8) -> bool {
    matches!(opcode, 7 | 8 | 12 | 15 | 16 | 20 | 27..=32 | 53 | 55 | 58 | 60 | 66 | 74 | 75 | 77..=80 | 83..=88)
}

pub struct Function<'b> {
    pub name: &'b str,
    pub code: Vec<Instruction<'b>>,
    pub locals: Vec<Local<'b>>,
    pub upvalues: Vec<&'b str>,
}

pub struct Instruction<'b> {
    /// The words of the function that it occupies.
    pub words: Range<usize>,
    pub opcode: u8,
    /// The register that it writes, for the opcodes above except [`SET_GLOBAL`].
    pub target: u8,
    /// The register or upvalue that it reads.
    pub source: u8,
    /// The name of the global, member or method.
    pub name: &'b str,
    pub line: usize,
}

pub struct Local<'b> {
    pub name: &'b str,
    /// The words in which it has its value.
    pub scope: Range<usize>,
    pub register: u8,
}

/// The functions of a script that was compiled with all debug information. Each comes before the one that contains it, so
/// the top level is the last. `None` for another version of the format.
pub fn read(bytecode: &[u8]) -> Option<Vec<Function<'_>>> {
    let mut reader = Reader { rest: bytecode.strip_prefix(&VERSIONS)?, strings: Vec::new() };
    reader.strings = reader.list(|reader| Some(std::str::from_utf8(reader.sized()?).unwrap_or_default()))?;
    // The names of userdata types.
    while reader.byte()? != 0 {
        reader.varint()?;
    }
    reader.list(|reader| {
        // Its length lets us skip the counters and costs that end a function.
        let bytes = reader.sized()?;
        let rest = std::mem::replace(&mut reader.rest, bytes);
        let function = reader.function();
        reader.rest = rest;
        function
    })
}

struct Reader<'b> {
    rest: &'b [u8],
    strings: Vec<&'b str>,
}

impl<'b> Reader<'b> {
    fn bytes(&mut self, count: usize) -> Option<&'b [u8]> {
        self.rest.split_off(..count)
    }

    fn byte(&mut self) -> Option<u8> {
        self.rest.split_off_first().copied()
    }

    fn word(&mut self) -> Option<[u8; 4]> {
        self.bytes(4)?.try_into().ok()
    }

    fn varint(&mut self) -> Option<usize> {
        prost::encoding::decode_varint(&mut self.rest).ok().map(|number| number as usize)
    }

    fn sized(&mut self) -> Option<&'b [u8]> {
        self.varint().and_then(|length| self.bytes(length))
    }

    fn string(&mut self) -> Option<&'b str> {
        self.varint()?.checked_sub(1).map_or(Some(""), |index| self.strings.get(index).copied())
    }

    fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.varint()?).map(|_| item(self)).collect()
    }

    fn function(&mut self) -> Option<Function<'b>> {
        // Sizes and flags, then types.
        self.bytes(5).and_then(|_| self.sized())?;
        let words = self.list(|reader| reader.word().map(u32::from_ne_bytes))?;
        let constants = self.list(Self::constant)?;
        // The functions inside it, and its first line.
        self.list(Self::varint).and_then(|_| self.varint())?;
        let (name, lines) = (self.string()?, self.lines(words.len())?);
        let (mut code, mut start) = (Vec::new(), 0);
        while let Some([opcode, target, source, _]) = words.get(start).map(|word| word.to_le_bytes()) {
            let end = start + 1 + usize::from(has_aux(opcode));
            let name = match opcode {
                GET_GLOBAL | SET_GLOBAL | GET_MEMBER | GET_METHOD => *constants.get(*words.get(start + 1)? as usize)?,
                _ => "",
            };
            code.push(Instruction { words: start..end, opcode, target, source, name, line: lines[start] });
            start = end;
        }
        if self.byte()? == 0 {
            return Some(Function { name, code, locals: Vec::new(), upvalues: Vec::new() });
        }
        let locals = self.list(|reader| {
            Some(Local { name: reader.string()?, scope: reader.varint()?..reader.varint()?, register: reader.byte()? })
        })?;
        Some(Function { name, code, locals, upvalues: self.list(Self::string)? })
    }

    /// A constant's text; empty unless it is a string.
    fn constant(&mut self) -> Option<&'b str> {
        match self.byte()? {
            0 => {}
            1 => _ = self.byte()?,
            2 => _ = self.bytes(8)?,
            3 => return self.string(),
            4 => _ = self.word()?,
            5 => _ = self.list(Self::varint)?,
            6 => _ = self.varint()?,
            7 => _ = self.bytes(16)?,
            8 => _ = self.list(|reader| reader.varint().and_then(|_| reader.word()))?,
            11 => _ = self.bytes(32)?,
            _ => return None,
        }
        Some("")
    }

    /// The line of each word. It is stored as the line of a group of words plus an offset, both as differences.
    fn lines(&mut self, words: usize) -> Option<Vec<usize>> {
        let group_bits = self.byte().filter(|has_lines| *has_lines != 0).and_then(|_| self.byte())?;
        let (mut offset, mut base) = (0_u8, 0);
        let differences = self.bytes(words)?.iter().enumerate();
        let lines = differences.map(|(word, difference)| {
            if word.is_multiple_of(1 << group_bits) {
                base += i32::from_ne_bytes(self.word()?);
            }
            offset = offset.wrapping_add(*difference);
            usize::try_from(base + i32::from(offset)).ok()
        });
        lines.collect()
    }
}
