//! Go's layouts of times, which show how the time `Mon Jan 2 15:04:05 -0700 MST 2006` would be written.

use chrono::{NaiveDate, NaiveDateTime, TimeDelta, Timelike};

use super::{REFUSED, Time, UNSUPPORTED};
use crate::{EvalError, zones};

const MONTHS: &str = "January February March April May June July August September October November December";
const WEEKDAYS: &str = "Sunday Monday Tuesday Wednesday Thursday Friday Saturday";

/// Each field with its form in `strftime`, the longer ones first.
const FIELDS: &[(&str, &str)] = &[
    ("January", "%B"),
    ("Jan", "%b"),
    ("Monday", "%A"),
    ("Mon", "%a"),
    ("2006", "%Y"),
    ("002", "%j"),
    ("__2", "%_j"),
    ("01", "%m"),
    ("02", "%d"),
    ("03", "%I"),
    ("04", "%M"),
    ("05", "%S"),
    ("06", "%y"),
    ("15", "%H"),
    ("_2", "%e"),
    ("1", "%-m"),
    ("2", "%-d"),
    ("3", "%-I"),
    ("4", "%-M"),
    ("5", "%-S"),
    ("PM", "%p"),
    ("pm", "%P"),
];

#[derive(Clone, Copy)]
enum Token<'l> {
    Text(char),
    Field(&'static str, &'static str),
    /// Such as `Z07:00` or `-0700`.
    Offset(&'l str),
    /// Such as `.000` or `,999`.
    Fraction(&'l str),
    Zone,
}

fn tokens(layout: &str) -> Vec<Token<'_>> {
    let mut rest = match layout {
        "ANSIC" => "Mon Jan _2 15:04:05 2006",
        "UnixDate" => "Mon Jan _2 15:04:05 MST 2006",
        "RubyDate" => "Mon Jan 02 15:04:05 -0700 2006",
        "RFC822" => "02 Jan 06 15:04 MST",
        "RFC822Z" => "02 Jan 06 15:04 -0700",
        "RFC850" => "Monday, 02-Jan-06 15:04:05 MST",
        "RFC1123" => "Mon, 02 Jan 2006 15:04:05 MST",
        "RFC1123Z" => "Mon, 02 Jan 2006 15:04:05 -0700",
        "RFC3339" => "2006-01-02T15:04:05Z07:00",
        "RFC3339Nano" => "2006-01-02T15:04:05.999999999Z07:00",
        other => other,
    };
    let mut tokens = Vec::new();
    while let Some(first) = rest.chars().next() {
        let (token, length) = token(first, rest).unwrap_or((Token::Text(first), first.len_utf8()));
        tokens.push(token);
        rest = &rest[length..];
    }
    tokens
}

/// The token at the start of `rest`, and its length, unless it is plain text.
fn token(first: char, rest: &str) -> Option<(Token<'_>, usize)> {
    match first {
        'Z' | '-' => {
            let form =
                ["070000", "07:00:00", "0700", "07:00", "07"].iter().find(|form| rest[1..].starts_with(*form))?;
            Some((Token::Offset(&rest[..=form.len()]), form.len() + 1))
        }
        '.' | ',' => {
            let digits = &rest[1..=leading_digits(&rest[1..])];
            let is_fraction = ['0', '9'].iter().any(|digit| digits.trim_matches(*digit).is_empty());
            (is_fraction && !digits.is_empty()).then(|| (Token::Fraction(&rest[..=digits.len()]), digits.len() + 1))
        }
        _ if rest.starts_with("MST") => Some((Token::Zone, 3)),
        _ if rest.starts_with("_2006") => None,
        _ => {
            let (field, form) = FIELDS.iter().find(|(field, _)| rest.starts_with(field))?;
            let is_word =
                matches!(*field, "Jan" | "Mon") && rest[3..].starts_with(|next: char| next.is_ascii_lowercase());
            (!is_word).then_some((Token::Field(field, form), field.len()))
        }
    }
}

fn leading_digits(text: &str) -> usize {
    text.bytes().take_while(u8::is_ascii_digit).count()
}

pub(super) fn format(layout: &str, time: Time, zone: &str) -> Result<String, EvalError> {
    let offset = time.offset().local_minus_utc();
    let piece = |token| match token {
        Token::Text(text) => Ok(text.to_string()),
        Token::Field(_, form) => Ok(time.format(form).to_string()),
        Token::Offset(form) if offset == 0 && form.starts_with('Z') => Ok("Z".to_owned()),
        Token::Offset(form) => {
            let (size, separator) = (offset.abs(), if form.contains(':') { ":" } else { "" });
            let parts = [size / 3600, size / 60 % 60, size % 60].map(|part| format!("{part:02}"));
            let count = form.bytes().filter(u8::is_ascii_digit).count() / 2;
            Ok(format!("{}{}", if offset <= -60 { '-' } else { '+' }, parts[..count].join(separator)))
        }
        Token::Fraction(form) => {
            let digits = format!("{}{:09}", &form[..1], time.nanosecond());
            let digits = &digits[..form.len().min(digits.len())];
            Ok(if form.ends_with('9') { digits.trim_end_matches('0').trim_end_matches(['.', ',']) } else { digits }
                .to_owned())
        }
        Token::Zone => zones::abbreviation(zone, time.timestamp()).ok_or(UNSUPPORTED),
    };
    tokens(layout).into_iter().map(piece).collect()
}

/// The fields that were read, and the text after them.
#[derive(Default)]
struct Parser<'t> {
    rest: &'t str,
    year: u32,
    month: Option<u32>,
    day: Option<u32>,
    hour: u32,
    minute: u32,
    second: u32,
    nanos: u32,
    is_afternoon: Option<bool>,
    offset: i64,
    is_utc: bool,
}

/// Returns the time in UTC. As in OPA on a host that runs in UTC, an abbreviation such as `PST` has no offset.
pub(super) fn parse(layout: &str, text: &str) -> Result<NaiveDateTime, EvalError> {
    let (tokens, mut parser) = (tokens(layout), Parser { rest: text, ..Parser::default() });
    for (at, token) in tokens.iter().enumerate() {
        match *token {
            // Any number of blanks matches any other.
            Token::Text(' ') if at > 0 && matches!(tokens[at - 1], Token::Text(' ')) => Some(()),
            Token::Text(' ') if parser.rest.is_empty() => Some(()),
            Token::Text(' ') => parser.eat(" ").then(|| parser.rest = parser.rest.trim_start_matches(' ')),
            Token::Text(text) => parser.eat(text.encode_utf8(&mut [0; 4])).then_some(()),
            Token::Field("002" | "__2", _) => return Err(UNSUPPORTED),
            Token::Field("06", _) if parser.rest.starts_with(['+', '-']) => return Err(UNSUPPORTED),
            Token::Field(field, _) => parser.field(field, &tokens[at + 1..]),
            Token::Offset(form) => parser.offset(form),
            Token::Fraction(form) => parser.fraction(form.ends_with('0').then_some(form.len() - 1)),
            Token::Zone => parser.zone()?,
        }
        .ok_or(REFUSED)?;
    }
    parser.finish().ok_or(REFUSED)
}

impl Parser<'_> {
    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    fn number(&mut self, fewest: usize, most: usize, max: u32) -> Option<u32> {
        let (digits, rest) = self.rest.split_at(self.rest.bytes().take(most).take_while(u8::is_ascii_digit).count());
        self.rest = rest;
        digits.parse().ok().filter(|number| digits.len() >= fewest && *number <= max)
    }

    /// The position of a name in the list, from 1.
    fn name(&mut self, names: &str, is_short: bool) -> Option<u32> {
        let mut names = names.split(' ').map(|name| if is_short { &name[..3] } else { name }).zip(1..);
        let (name, position) = names
            .find(|(name, _)| self.rest.get(..name.len()).is_some_and(|start| start.eq_ignore_ascii_case(name)))?;
        self.rest = &self.rest[name.len()..];
        Some(position)
    }

    fn field(&mut self, field: &str, later: &[Token<'_>]) -> Option<()> {
        let fewest = if field.starts_with('0') { 2 } else { 1 };
        match field {
            "January" | "Jan" => self.month = Some(self.name(MONTHS, field == "Jan")?),
            "Monday" | "Mon" => _ = self.name(WEEKDAYS, field == "Mon")?,
            "2006" => self.year = self.number(4, 4, 9999)?,
            "06" => self.year = self.number(2, 2, 99).map(|year| year + if year >= 69 { 1900 } else { 2000 })?,
            "01" | "1" => self.month = Some(self.number(fewest, 2, 12).filter(|month| *month > 0)?),
            "02" | "2" | "_2" => {
                _ = field == "_2" && self.eat(" ");
                self.day = Some(self.number(fewest, 2, 99)?);
            }
            "15" => self.hour = self.number(1, 2, 23)?,
            "03" | "3" => self.hour = self.number(fewest, 2, 12)?,
            "04" | "4" => self.minute = self.number(fewest, 2, 59)?,
            "05" | "5" => {
                self.second = self.number(fewest, 2, 59)?;
                // A fraction may follow even if the layout has none.
                if !matches!(later.iter().find(|token| !matches!(token, Token::Text(_))), Some(Token::Fraction(_))) {
                    self.fraction(None)?;
                }
            }
            _ if self.eat(field) => self.is_afternoon = Some(true),
            _ => self.is_afternoon = Some(self.eat(if field == "PM" { "AM" } else { "am" }).then_some(false)?),
        }
        Some(())
    }

    /// Without a `length`, the fraction is optional.
    fn fraction(&mut self, length: Option<usize>) -> Option<()> {
        let digits = self.rest.strip_prefix(['.', ',']).unwrap_or_default();
        let (digits, rest) = digits.split_at(leading_digits(digits).min(length.unwrap_or(usize::MAX)));
        if !digits.is_empty() {
            (self.nanos, self.rest) = (format!("{digits:0<9.9}").parse().ok()?, rest);
        }
        length.is_none_or(|length| digits.len() == length).then_some(())
    }

    fn offset(&mut self, form: &str) -> Option<()> {
        if form.starts_with('Z') && self.eat("Z") {
            self.is_utc = true;
            return Some(());
        }
        let sign = if self.eat("-") { -1 } else { self.eat("+").then_some(1)? };
        let mut seconds = self.number(2, 2, 24)? * 3600;
        for unit in [60, 1].into_iter().take(form.bytes().filter(u8::is_ascii_digit).count() / 2 - 1) {
            (!form.contains(':') || self.eat(":")).then_some(())?;
            seconds += self.number(2, 2, 60)? * unit;
        }
        self.offset = sign * i64::from(seconds);
        Some(())
    }

    fn zone(&mut self) -> Result<Option<()>, EvalError> {
        if self.eat("UTC") {
            self.is_utc = true;
            return Ok(Some(()));
        }
        let (name, rest) = self.rest.split_at(self.rest.bytes().take_while(u8::is_ascii_alphabetic).count());
        let is_usual = name.len() == 3 || name.len() == 4 && name.ends_with('T') && !name.starts_with("GMT");
        // Go has more rules for other abbreviations, and for `GMT+2`.
        if !is_usual || name.bytes().any(|letter| letter.is_ascii_lowercase()) || rest.starts_with(['+', '-']) {
            return if self.rest.len() < 3 { Ok(None) } else { Err(UNSUPPORTED) };
        }
        self.rest = rest;
        Ok(Some(()))
    }

    fn finish(self) -> Option<NaiveDateTime> {
        let hour = match (self.is_afternoon, self.hour) {
            (Some(true), hour @ ..12) => hour + 12,
            (Some(false), 12) => 0,
            (_, hour) => hour,
        };
        let date = NaiveDate::from_ymd_opt(self.year as i32, self.month.unwrap_or(1), self.day.unwrap_or(1))?;
        let local = date.and_hms_nano_opt(hour, self.minute, self.second, self.nanos)?;
        self.rest.is_empty().then(|| local - TimeDelta::seconds(if self.is_utc { 0 } else { self.offset }))
    }
}
