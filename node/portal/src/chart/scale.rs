//! The vertical axis of a chart.

/// Lines whose values differ by more than this factor get a logarithmic axis, or the lower ones would be flat.
const LINEAR_SPREAD_MAX: u64 = 50;

pub struct Scale {
    /// Round values, from the bottom of the axis to its top.
    pub ticks: Vec<u64>,
    is_logarithmic: bool,
}

impl Scale {
    /// From 0 to at least `peak`, in four steps at most.
    pub fn linear(peak: u64) -> Self {
        let round = (0..19).flat_map(|power| [1, 2, 5].map(|digit| digit * 10_u64.pow(power)));
        let step = round.take_while(|step| *step < u64::MAX / 4).find(|step| peak <= 4 * step).unwrap_or(u64::MAX / 4);
        let ticks = (0..=peak.div_ceil(step).clamp(1, 4)).map(|index| index * step).collect();
        Self { ticks, is_logarithmic: false }
    }

    /// For positive values from `lowest` to `peak`.
    pub fn spanning(lowest: u64, peak: u64) -> Self {
        if peak / lowest.max(1) <= LINEAR_SPREAD_MAX {
            return Self::linear(peak);
        }
        let powers = lowest.max(1).ilog10()..=(peak - 1).ilog10() + 1;
        Self { ticks: powers.map(|power| 10_u64.saturating_pow(power)).collect(), is_logarithmic: true }
    }

    /// Where a value is, from 0 at the bottom to 1 at the top.
    pub fn place(&self, value: u64) -> f64 {
        let measure = |value: u64| if self.is_logarithmic { (value.max(1) as f64).ln() } else { value as f64 };
        let [bottom, top] =
            [self.ticks.first(), self.ticks.last()].map(|tick| measure(tick.copied().unwrap_or_default()));
        ((measure(value) - bottom) / (top - bottom)).clamp(0.0, 1.0)
    }
}
