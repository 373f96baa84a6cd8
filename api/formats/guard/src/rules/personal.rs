//! Personal data.

use std::ops::Range;

use super::{Rule, cursor::Cursor};

/// ISO/IEC 7812-1: the last digit is Luhn's check digit.
pub(super) static CARD: Rule = Rule { name: "credit-card", prefixes: &["####"], read: |cursor| number(cursor, card) };
/// ISO 13616-1: the check digits are those of MOD 97-10.
pub(super) static IBAN: Rule = Rule { name: "iban", prefixes: &["^^##"], read: |cursor| number(cursor, iban) };
/// The Social Security Administration assigns no area 000, 666 or from 900, no group 00 and no serial number 0000.
pub(super) static SSN: Rule = Rule { name: "us-ssn", prefixes: &["###-", "### "], read: |cursor| number(cursor, ssn) };

/// The countries of each length from 15 on, by release 101 of SWIFT's IBAN Registry.
const IBAN_COUNTRIES: [&str; 19] = [
    "NO",
    "BE",
    "",
    "DKFIFKFOGLNLSD",
    "MKSI",
    "ATBAEEKZLTLUMNXK",
    "CHHRLILV",
    "BGBHCRDEGBGEIEMERSVA",
    "AEGIILIQOMSOTL",
    "ADCZESMDPKROSASESKTNVG",
    "LYPTST",
    "ISTR",
    "BIDJFRGRITMCMRSM",
    "ALAZBYCYDOGTHNHULBNIPLSV",
    "BREGPSQAUA",
    "JOKWMUYE",
    "MTSC",
    "LC",
    "RU",
];

/// The same by a country's two letters; 0 for others.
static IBAN_LENGTHS: [[u8; 26]; 26] = {
    let (mut lengths, mut index) = ([[0; 26]; 26], 0);
    while index < IBAN_COUNTRIES.len() {
        let mut countries = IBAN_COUNTRIES[index].as_bytes();
        while let [first, second, rest @ ..] = countries {
            lengths[(*first - b'A') as usize][(*second - b'A') as usize] = 15 + index as u8;
            countries = rest;
        }
        index += 1;
    }
    lengths
};

/// A number that is none may hold the beginning of another.
fn number(cursor: &mut Cursor<'_>, read: fn(&mut Cursor<'_>) -> Option<()>) -> Option<usize> {
    let is_fraction = matches!(cursor.before(), [.., b'0'..=b'9', b'.']);
    let found = if is_fraction { None } else { read(cursor) };
    if found.is_none() {
        cursor.at = cursor.start;
    }
    found.map(|()| cursor.start)
}

/// Whether neither a word nor a decimal number goes on here.
fn ends(cursor: &mut Cursor<'_>) -> bool {
    match cursor.peek(0) {
        b'.' => !cursor.peek(1).is_ascii_digit(),
        next => !next.is_ascii_alphanumeric(),
    }
}

fn card(cursor: &mut Cursor<'_>) -> Option<()> {
    (b'2'..=b'6').contains(&cursor.peek(0)).then_some(())?;
    let first = cursor.run(20, u8::is_ascii_digit);
    if first.len() != 4 {
        return (is_card(first) && ends(cursor)).then_some(());
    }
    let separator = Some(cursor.peek(0)).filter(|byte| matches!(byte, b' ' | b'-'))?;
    let (mut digits, mut count, mut end) = ([0; 19], 4, None);
    digits[..4].copy_from_slice(first);
    while cursor.peek(0) == separator {
        cursor.at += 1;
        let group = cursor.run(7, u8::is_ascii_digit);
        // As cards print them: 4-4-4-4, 4-4-4-4-3, 4-6-4 and 4-6-5.
        if !matches!((count, group.len()), (4 | 8 | 10 | 12, 4) | (16, 3) | (4, 6) | (10, 5)) {
            break;
        }
        digits[count..count + group.len()].copy_from_slice(group);
        count += group.len();
        if is_card(&digits[..count]) && ends(cursor) {
            end = Some(cursor.at);
        }
    }
    end.map(|end| cursor.at = end)
}

fn is_card(digits: &[u8]) -> bool {
    let has_length = match digits {
        [b'4', ..] => matches!(digits.len(), 13 | 16 | 19),
        [b'3', b'4' | b'7', ..] => digits.len() == 15,
        [b'3', b'0' | b'5' | b'6' | b'8' | b'9', ..] => matches!(digits.len(), 14 | 16 | 19),
        [b'2', b'2'..=b'7', ..] | [b'5' | b'6', ..] => matches!(digits.len(), 16 | 19),
        _ => false,
    };
    let weigh = |(place, digit): (usize, &u8)| {
        let digit = usize::from(digit - b'0');
        if place % 2 == 0 { digit } else { [0, 2, 4, 6, 8, 1, 3, 5, 7, 9][digit] }
    };
    has_length && digits.iter().rev().enumerate().map(weigh).sum::<usize>() % 10 == 0
}

fn iban(cursor: &mut Cursor<'_>) -> Option<()> {
    let is_allowed = |byte: &u8| byte.is_ascii_uppercase() || byte.is_ascii_digit();
    let head = cursor.run(4, is_allowed);
    let [first, second, b'0'..=b'9', b'0'..=b'9'] = *head else { return None };
    let [first, second] = [first, second].map(|letter| usize::from(letter.wrapping_sub(b'A')));
    let mut left = usize::from(*IBAN_LENGTHS.get(first)?.get(second)?).checked_sub(4)?;
    let add = |rest: u64, byte: &u8| {
        // A division is slow, so it waits until it is needed.
        let rest = if rest < 1 << 56 { rest } else { rest % 97 };
        if byte.is_ascii_digit() {
            rest * 10 + u64::from(byte - b'0')
        } else {
            rest * 100 + u64::from(byte - b'A') + 10
        }
    };
    let mut rest = 0;
    while left > 0 {
        cursor.take(" ");
        let group = Some(cursor.run(left, is_allowed)).filter(|group| !group.is_empty())?;
        (rest, left) = (group.iter().fold(rest, add), left - group.len());
    }
    (head.iter().fold(rest, add) % 97 == 1 && ends(cursor)).then_some(())
}

fn ssn(cursor: &mut Cursor<'_>) -> Option<()> {
    let area = Some(cursor.run(4, u8::is_ascii_digit)).filter(|area| area.len() == 3)?;
    let separator = if cursor.peek(0) == b'-' { "-" } else { " " };
    let mut part =
        |length| cursor.take(separator).then(|| cursor.run(5, u8::is_ascii_digit)).filter(|part| part.len() == length);
    let (group, serial) = (part(2)?, part(4)?);
    let is_assigned = !matches!(area, b"000" | b"666" | [b'9', ..]) && group != b"00" && serial != b"0000";
    let is_part =
        matches!(cursor.before(), [.., b'0'..=b'9', b'-']) || cursor.peek(0) == b'-' && cursor.peek(1).is_ascii_digit();
    (is_assigned && !is_part && ends(cursor)).then_some(())
}

/// The next address from `from` on, or else the position before which none begins.
///
/// RFC 5321 §4.1.2 and §4.5.3.1, without the quoted names and rare signs that would take in the text around an address.
pub(crate) fn next_email(text: &str, from: usize, is_last: bool) -> Result<Range<usize>, usize> {
    let bytes = text.as_bytes();
    for sign in memchr::memchr_iter(b'@', &bytes[from..]).map(|offset| from + offset) {
        let start = local_part(text, from, sign);
        if start == sign {
            continue;
        }
        let mut cursor = Cursor::new(bytes, sign + 1);
        match (domain(&mut cursor), cursor.has_hit_end && !is_last) {
            (_, true) => return Err(start),
            (Some(end), _) => return Ok(start..end),
            (None, _) => {}
        }
    }
    Err(if is_last { text.len() } else { local_part(text, from, text.len()) })
}

/// Where the name begins that ends at `end`. Other scripts than Latin have no spaces to end it, so they are left out.
fn local_part(text: &str, from: usize, end: usize) -> usize {
    let is_letter = |one: char| one.is_ascii_alphanumeric() || ('\u{c0}'..='\u{24f}').contains(&one);
    let name =
        text[from..end].char_indices().rev().take(64).take_while(|(_, one)| is_letter(*one) || "._%+-'".contains(*one));
    let is_escape = |at: usize| matches!(text.as_bytes()[..=at], [.., b'\\', b'n' | b'r' | b't']);
    name.filter(|(at, one)| is_letter(*one) && !is_escape(from + at)).last().map_or(end, |(at, _)| from + at)
}

/// The end of the longest name whose last label is all letters.
fn domain(cursor: &mut Cursor<'_>) -> Option<usize> {
    let (mut end, mut is_first) = (None, true);
    while cursor.at - cursor.start < 255 && (is_first || cursor.take(".")) {
        let start = cursor.at;
        let label = cursor.run(63, |byte| byte.is_ascii_alphanumeric() || *byte == b'-');
        let letters = label.iter().take_while(|byte| byte.is_ascii_alphabetic()).count();
        if label.is_empty() {
            break;
        } else if !std::mem::take(&mut is_first) && letters >= 2 && label.get(letters).is_none_or(|next| *next == b'-')
        {
            end = Some(start + letters);
        }
    }
    end
}
