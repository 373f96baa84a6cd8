//! The header `grpc-timeout`: up to eight digits and a unit.

use std::time::Duration;

use http::HeaderName;
use octelium_http1::shared::decimal;

pub(super) const HEADER: HeaderName = HeaderName::from_static("grpc-timeout");
const DIGITS_MAX: usize = 8;
const AMOUNT_MAX: u128 = 99_999_999;
const UNITS: [(u8, Duration); 6] = [
    (b'n', Duration::from_nanos(1)),
    (b'u', Duration::from_micros(1)),
    (b'm', Duration::from_millis(1)),
    (b'S', Duration::from_secs(1)),
    (b'M', Duration::from_secs(60)),
    (b'H', Duration::from_secs(3600)),
];

/// Reads a value; `None` if it is malformed.
pub fn parse(value: &[u8]) -> Option<Duration> {
    let (letter, digits) = value.split_last().filter(|(_, digits)| digits.len() <= DIGITS_MAX)?;
    let (_, unit) = UNITS.iter().find(|(known, _)| known == letter)?;
    unit.checked_mul(u32::try_from(decimal(digits)?).ok()?)
}

/// Writes a value in the finest unit that fits. It is rounded up, so that the upstream doesn't give up before the gateway.
pub fn format(timeout: Duration) -> String {
    let mut amounts = UNITS.iter().map(|(letter, unit)| (timeout.as_nanos().div_ceil(unit.as_nanos()), *letter));
    let (amount, letter) = amounts.find(|(amount, _)| *amount <= AMOUNT_MAX).unwrap_or((AMOUNT_MAX, b'H'));
    format!("{}{}", amount.max(1), char::from(letter))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_is_digits_and_a_unit() {
        for (read, written) in
            [("0S", "1n"), ("7u", "7000n"), ("100m", "100000u"), ("2M", "120000m"), ("99999999H", "99999999H")]
        {
            assert_eq!(format(parse(read.as_bytes()).unwrap()), written);
        }
        assert_eq!(format(Duration::from_nanos(100_000_001)), "100001u");
        for wrong in ["", "S", "1", "1s", "-1S", "+1S", "1.5S", "1 S", "123456789n"] {
            assert_eq!(parse(wrong.as_bytes()), None, "{wrong}");
        }
    }
}
