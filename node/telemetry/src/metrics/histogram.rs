//! Durations in two sets of buckets: exponential ones for OTLP, fixed ones for the Prometheus page.

/// Eight buckets for each doubling: a bucket is 9 % wider than the one before.
pub const SCALE: i32 = 3;
/// Durations outside this range count in its first or last bucket, which bounds a histogram at 320 buckets.
const SECONDS_MIN: f64 = 1e-6;
const SECONDS_MAX: f64 = 1e6;

/// A distribution of seconds.
#[derive(Debug, Clone)]
pub struct Histogram {
    pub(crate) count: u64,
    pub(crate) sum: f64,
    /// The upper bounds of the fixed buckets, and the count of each.
    pub(crate) bounds: &'static [f64],
    pub(crate) fixed: Box<[u64]>,
    /// The index of the first exponential bucket. Bucket `i` has the values above `base^i`, up to `base^(i+1)`.
    pub(crate) offset: i32,
    pub(crate) exponential: Vec<u64>,
}

impl Histogram {
    /// An empty histogram whose fixed buckets end at `bounds`, which ascend.
    pub fn new(bounds: &'static [f64]) -> Self {
        Self { count: 0, sum: 0.0, bounds, fixed: vec![0; bounds.len()].into(), offset: 0, exponential: Vec::new() }
    }

    /// Adds a duration.
    pub fn record(&mut self, seconds: f64) {
        if let Some(bucket) = self.bounds.iter().position(|bound| seconds <= *bound) {
            self.fixed[bucket] += 1;
        }
        let index = (seconds.clamp(SECONDS_MIN, SECONDS_MAX).log2() * f64::from(1 << SCALE)).ceil() as i32 - 1;
        if self.count == 0 {
            self.offset = index;
        } else if index < self.offset {
            self.exponential.splice(..0, (index..self.offset).map(|_| 0));
            self.offset = index;
        }
        let bucket = (index - self.offset) as usize;
        if bucket >= self.exponential.len() {
            self.exponential.resize(bucket + 1, 0);
        }
        self.exponential[bucket] += 1;
        self.count += 1;
        self.sum += seconds;
    }

    /// What was added since it was `earlier`.
    pub(crate) fn without(&self, earlier: &Self) -> Self {
        let mut rest = self.clone();
        rest.count = self.count.saturating_sub(earlier.count);
        rest.sum = (self.sum - earlier.sum).max(0.0);
        let skipped = usize::try_from(earlier.offset - self.offset).unwrap_or_default();
        let exponential = rest.exponential.iter_mut().skip(skipped).zip(&earlier.exponential);
        for (count, before) in rest.fixed.iter_mut().zip(&earlier.fixed).chain(exponential) {
            *count = count.saturating_sub(*before);
        }
        rest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_belongs_to_the_bucket_below_it() {
        let mut histogram = Histogram::new(&[0.5, 1.0]);
        [1.0, 1.01, 0.5, 1.09, 1.1].into_iter().for_each(|seconds| histogram.record(seconds));
        assert_eq!(*histogram.fixed, [1, 1]);
        assert_eq!((histogram.offset, &histogram.exponential[..]), (-9, &[1, 0, 0, 0, 0, 0, 0, 0, 1, 2, 1][..]));
        [0.0, 1e300].into_iter().for_each(|seconds| histogram.record(seconds));
        assert_eq!((histogram.exponential.len(), histogram.exponential.iter().sum::<u64>()), (320, 7));
    }
}
