//! The codings, and the headers that name them.

use octelium_http::{Code, Headers, Rejection, normalized_name};

/// A content coding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Coding {
    /// RFC 1952.
    Gzip,
    /// RFC 1950. It is only decoded.
    Deflate,
    /// RFC 7932.
    Brotli,
    /// RFC 8878.
    Zstd,
}

impl Coding {
    /// All of them.
    pub const ALL: [Self; 4] = [Self::Gzip, Self::Deflate, Self::Brotli, Self::Zstd];

    /// As headers name it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Gzip => "gzip",
            Self::Deflate => "deflate",
            Self::Brotli => "br",
            Self::Zstd => "zstd",
        }
    }

    fn is_named(self, name: &[u8]) -> bool {
        name.eq_ignore_ascii_case(self.name().as_bytes()) || self == Self::Gzip && name.eq_ignore_ascii_case(b"x-gzip")
    }

    /// The coding of a message's body; `None` if it is plain.
    ///
    /// # Errors
    /// If the coding is unknown, if there are several, or if a spelling like `Content_Encoding` names one, which only some servers heed.
    pub fn of_body(headers: &Headers) -> Result<Option<Self>, Rejection> {
        const NAME: &str = "content-encoding";
        let is_coding = |name: &[u8]| !name.eq_ignore_ascii_case(b"identity");
        let is_misspelled = |name: &[u8]| name != NAME.as_bytes() && normalized_name(name).eq(NAME.bytes());
        let is_ambiguous = headers.has_nonstandard_names()
            && headers.iter().any(|(name, value)| is_misspelled(name) && is_coding(value));
        let names = items(headers, NAME).filter(|name| is_coding(name));
        let mut codings = names.map(|name| Self::ALL.into_iter().find(|coding| coding.is_named(name)));
        match (codings.next(), codings.next(), is_ambiguous) {
            (None, _, false) => Ok(None),
            (Some(Some(coding)), None, false) => Ok(Some(coding)),
            _ => Err(Rejection::new(Code::BodyEncoded, "Content-Encoding isn't one of gzip, deflate, br and zstd")),
        }
    }

    /// The coding with the highest weight in `Accept-Encoding` (RFC 9110 §12.5.3); among equals, the first that is offered.
    pub fn accepted(offered: &[Self], request: &Headers) -> Option<Self> {
        let weight_of = |is_it: &dyn Fn(&[u8]) -> bool| {
            items(request, "accept-encoding").map(weighted).find(|(name, _)| is_it(name)).map(|(_, weight)| weight)
        };
        let of_others = weight_of(&|name| name == b"*").unwrap_or(0);
        let least = weight_of(&|name| name.eq_ignore_ascii_case(b"identity")).unwrap_or(0).max(1);
        let weights =
            offered.iter().map(|coding| (*coding, weight_of(&|name| coding.is_named(name)).unwrap_or(of_others)));
        weights.rev().filter(|(_, weight)| *weight >= least).max_by_key(|(_, weight)| *weight).map(|(coding, _)| coding)
    }
}

/// The items of all lines of a header that is a list.
pub(crate) fn items<'h>(headers: &'h Headers, name: &'h str) -> impl Iterator<Item = &'h [u8]> {
    let items = headers.get_all(name).flat_map(|line| line.split(|byte| *byte == b','));
    items.map(<[u8]>::trim_ascii).filter(|item| !item.is_empty())
}

/// Splits `gzip;q=0.5` into name and thousandths. A weight that can't be read is 0.
fn weighted(item: &[u8]) -> (&[u8], u16) {
    let mut parts = item.splitn(2, |byte| *byte == b';').map(<[u8]>::trim_ascii);
    let name = parts.next().unwrap_or_default();
    let weight = match parts.next() {
        None => Some(1.0),
        Some([b'q' | b'Q', b'=', number @ ..]) => str::from_utf8(number).ok().and_then(|text| text.parse::<f32>().ok()),
        Some(_) => None,
    };
    (name, weight.filter(|weight| (0.0..=1.0).contains(weight)).map_or(0, |weight| (weight * 1000.0).round() as u16))
}
