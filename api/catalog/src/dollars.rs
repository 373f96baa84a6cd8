//! Writes amounts of money, which are kept as millionths of a US dollar.

const MILLION: u64 = 1_000_000;

/// Appends an amount in dollars, without rounding. Zeros at the end are written only up to `decimals_min`.
#[inline]
pub fn write_dollars(out: &mut Vec<u8>, micro_dollars: u64, decimals_min: usize) {
    let whole = micro_dollars / MILLION;
    let places = (0..=whole.checked_ilog10().unwrap_or(0)).rev();
    out.extend(places.map(|place| b'0' + (whole / 10_u64.pow(place) % 10) as u8));

    let mut fraction = micro_dollars % MILLION;
    if fraction > 0 || decimals_min > 0 {
        out.push(b'.');
    }
    let end_min = out.len() + decimals_min;
    while fraction > 0 || out.len() < end_min {
        out.push(b'0' + (fraction * 10 / MILLION) as u8);
        fraction = fraction * 10 % MILLION;
    }
}

/// The text that [`write_dollars`] appends.
pub fn dollars(micro_dollars: u64, decimals_min: usize) -> String {
    let mut text = Vec::new();
    write_dollars(&mut text, micro_dollars, decimals_min);
    text.into_iter().map(char::from).collect()
}
