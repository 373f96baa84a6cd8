//! Adds up the measurements of all workers, in a bounded number of series.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use hashbrown::HashMap;
use parking_lot::Mutex;

use super::{Descriptor, Family, Histogram, OVERFLOW, Point, Value};

/// The series of one instrument, unless another limit is set.
pub const SERIES_DEFAULT: usize = 2000;
/// An instrument that is nearly full drops the series that had no measurement for this long.
const IDLE: Duration = Duration::from_secs(15 * 60);
/// A worker hands over this many samples at once, if the registry isn't in use.
const BATCH_SAMPLES: usize = 256;
/// With this many, it waits for the registry.
const SAMPLES_MAX: usize = 16_384;
/// Ends each label in a key. UTF-8 doesn't have this byte.
const SEPARATOR: u8 = 0xff;

/// Something that is measured, and the metrics that are made of it. It must be a `static`: its address identifies it.
pub struct Instrument {
    /// The names of its labels. The first names the Service or User whose share a series counts towards.
    pub labels: &'static [&'static str],
    /// The fixed buckets of its durations; empty if it has no durations.
    pub bounds: &'static [f64],
    /// Its metrics.
    pub outputs: &'static [(Output, Descriptor)],
}

/// What a metric takes of the measurements.
#[derive(Debug, Clone, Copy)]
pub enum Output {
    /// Their number.
    Count,
    /// Their durations.
    Histogram,
    /// The sum of their amounts at this index.
    Amount(usize),
}

/// One event.
#[derive(Debug, Clone, Copy, Default)]
pub struct Measurement {
    /// How long it took.
    pub duration: Duration,
    /// What else is added up, such as bytes.
    pub amounts: [u64; 2],
}

impl From<Duration> for Measurement {
    fn from(duration: Duration) -> Self {
        Self { duration, amounts: [0; 2] }
    }
}

/// Measurements that a worker hasn't handed over yet.
#[derive(Default)]
pub struct Samples {
    keys: Vec<u8>,
    /// Each with the end of its key.
    list: Vec<(&'static Instrument, usize, Measurement)>,
}

impl Samples {
    /// Adds one. Returns whether that completes a batch.
    #[inline]
    pub fn push(&mut self, instrument: &'static Instrument, labels: &[&str], measurement: Measurement) -> bool {
        debug_assert_eq!(labels.len(), instrument.labels.len());
        for label in labels {
            self.keys.extend_from_slice(label.as_bytes());
            self.keys.push(SEPARATOR);
        }
        self.list.push((instrument, self.keys.len(), measurement));
        self.list.len().is_multiple_of(BATCH_SAMPLES)
    }
}

/// All series of a node.
pub struct Registry {
    started: Instant,
    tables: Mutex<Tables>,
}

struct Tables {
    series_max: usize,
    list: Vec<Table>,
}

/// The series of one instrument. The empty key is that of the overflow.
#[derive(Clone)]
struct Table {
    instrument: &'static Instrument,
    series: HashMap<Arc<[u8]>, Series>,
    /// The number of series by their [`owner`].
    by_owner: HashMap<Box<[u8]>, usize>,
    is_enabled: bool,
}

#[derive(Clone)]
struct Series {
    count: u64,
    amounts: [u64; 2],
    histogram: Histogram,
    /// Both since the registry's start.
    began: Duration,
    updated: Duration,
}

impl Default for Registry {
    fn default() -> Self {
        Self { started: Instant::now(), tables: Mutex::new(Tables { series_max: SERIES_DEFAULT, list: Vec::new() }) }
    }
}

impl Registry {
    /// Limits the series of each instrument.
    pub fn set_series_max(&self, series_max: usize) {
        self.tables.lock().series_max = series_max;
    }

    /// Sets whether an instrument is collected. A disabled one loses its series.
    pub fn set_enabled(&self, instrument: &'static Instrument, is_enabled: bool) {
        let mut tables = self.tables.lock();
        let table = tables.table(instrument);
        table.is_enabled = is_enabled;
        table.retain(|_| is_enabled);
    }

    /// Takes the samples, unless another thread has the registry and they can wait.
    pub(crate) fn try_add(&self, samples: &mut Samples) {
        if samples.list.len() >= SAMPLES_MAX {
            self.add(samples);
        } else if !samples.list.is_empty()
            && let Some(mut tables) = self.tables.try_lock()
        {
            tables.add(samples, self.started.elapsed());
        }
    }

    pub(crate) fn add(&self, samples: &mut Samples) {
        self.tables.lock().add(samples, self.started.elapsed());
    }

    /// The present values.
    pub fn collect(&self) -> Vec<Family> {
        let tables = self.tables.lock().snapshot(self.started.elapsed());
        tables.iter().filter(|table| table.is_enabled).flat_map(Table::families).collect()
    }

    /// The series of the instrument that has the most.
    pub fn most_series(&self) -> usize {
        self.tables.lock().list.iter().map(|table| table.series.len()).max().unwrap_or(0)
    }

    /// How many series an instrument can have.
    pub fn series_max(&self) -> usize {
        self.tables.lock().series_max
    }
}

impl Tables {
    fn table(&mut self, instrument: &'static Instrument) -> &mut Table {
        let known = self.list.iter().position(|table| std::ptr::eq(table.instrument, instrument));
        let index = known.unwrap_or_else(|| {
            self.list.push(Table { instrument, series: HashMap::new(), by_owner: HashMap::new(), is_enabled: true });
            self.list.len() - 1
        });
        &mut self.list[index]
    }

    fn add(&mut self, samples: &mut Samples, now: Duration) {
        let (mut start, series_max) = (0, self.series_max);
        for (instrument, end, measurement) in samples.list.drain(..) {
            let (table, key) = (self.table(instrument), &samples.keys[start..end]);
            start = end;
            match table.series.get_mut(key) {
                Some(series) => series.add(measurement, now),
                None => table.begin(key, series_max, now).add(measurement, now),
            }
        }
        samples.keys.clear();
    }

    fn snapshot(&mut self, now: Duration) -> Vec<Table> {
        for table in self.list.iter_mut().filter(|table| table.series.len() >= unreserved(self.series_max)) {
            table.retain(|series| now < series.updated + IDLE);
        }
        self.list.clone()
    }
}

impl Series {
    fn new(instrument: &Instrument, now: Duration) -> Self {
        Self { count: 0, amounts: [0; 2], histogram: Histogram::new(instrument.bounds), began: now, updated: now }
    }

    fn add(&mut self, measurement: Measurement, now: Duration) {
        self.count += 1;
        self.updated = now;
        for (sum, amount) in self.amounts.iter_mut().zip(measurement.amounts) {
            *sum = sum.saturating_add(amount);
        }
        if !self.histogram.bounds.is_empty() {
            self.histogram.record(measurement.duration.as_secs_f64());
        }
    }

    fn value(&self, output: Output) -> Value {
        match output {
            Output::Count => Value::Count(self.count),
            Output::Histogram => Value::Histogram(self.histogram.clone()),
            Output::Amount(index) => Value::Count(self.amounts[index]),
        }
    }
}

/// The last eighth of an instrument's series is kept for owners that have few.
fn unreserved(series_max: usize) -> usize {
    series_max - series_max / 8
}

/// The first label. A team can make any number of names, so all in one Namespace count together, unless that is the default one.
fn owner(key: &[u8]) -> &[u8] {
    let name = key.split(|byte| *byte == SEPARATOR).next().unwrap_or_default();
    let namespace = name.iter().rposition(|byte| *byte == b'.').map(|dot| &name[dot..]);
    namespace.filter(|namespace| *namespace != b".default").unwrap_or(name)
}

impl Table {
    /// A new series, or the overflow if there is no room for one.
    fn begin(&mut self, key: &[u8], series_max: usize, now: Duration) -> &mut Series {
        let (all, held) = (self.series.len(), self.by_owner.get(owner(key)).copied().unwrap_or_default());
        let has_room = all < unreserved(series_max) || all + held < series_max;
        if has_room {
            self.by_owner.insert(owner(key).into(), held + 1);
        }
        let (instrument, key) = (self.instrument, if has_room { key } else { &[] });
        self.series.entry(key.into()).or_insert_with(|| Series::new(instrument, now))
    }

    fn retain(&mut self, keep: impl Fn(&Series) -> bool) {
        self.series.retain(|_, series| keep(series));
        self.by_owner.clear();
        for key in self.series.keys().filter(|key| !key.is_empty()) {
            *self.by_owner.entry(owner(key).into()).or_default() += 1;
        }
    }

    fn families(&self) -> impl Iterator<Item = Family> {
        let mut all: Vec<_> = self.series.iter().collect();
        all.sort_unstable_by_key(|(key, _)| *key);
        self.instrument.outputs.iter().map(move |(output, descriptor)| {
            let points = all.iter().map(|(key, series)| Point {
                labels: self.labels(key),
                value: series.value(*output),
                since: series.began,
            });
            Family { descriptor: *descriptor, points: points.collect() }
        })
    }

    fn labels(&self, key: &[u8]) -> Vec<(&'static str, String)> {
        if key.is_empty() {
            return vec![(OVERFLOW, "true".to_owned())];
        }
        let values = key.split(|byte| *byte == SEPARATOR).map(|value| String::from_utf8_lossy(value).into_owned());
        self.instrument.labels.iter().copied().zip(values).filter(|(_, value)| !value.is_empty()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::prometheus::{Format, text};

    static EVENTS: Instrument =
        Instrument { labels: &["k"], bounds: &[], outputs: &[(Output::Count, Descriptor::plain("n", "Events"))] };

    #[test]
    fn one_owner_leaves_series_for_the_others() {
        static HOSTS: Instrument = Instrument { labels: &["service", "host"], bounds: &[], outputs: &[] };
        let (mut tables, mut samples) = (Tables { series_max: 80, list: Vec::new() }, Samples::default());
        for (service, host) in (0..100).map(|host| ("many", host)).chain([("few", 0)]) {
            samples.push(&HOSTS, &[service, &host.to_string()], Measurement::default());
        }
        tables.add(&mut samples, Duration::ZERO);
        assert_eq!([&b"many"[..], b"few"].map(|service| tables.list[0].by_owner[service]), [70, 1]);
    }

    #[test]
    fn a_full_instrument_loses_no_count_and_makes_room_when_series_are_idle() {
        let mut tables = Tables { series_max: 2, list: Vec::new() };
        let mut count = |values: &[&str], now| {
            let mut samples = Samples::default();
            for value in values {
                samples.push(&EVENTS, &[value], Measurement::default());
            }
            tables.add(&mut samples, now);
            let families: Vec<_> = tables.snapshot(now).iter().flat_map(Table::families).collect();
            text(&families, Format::Text).lines().skip(2).collect::<Vec<_>>().join(" ").replace("n_total", "")
        };
        let full = count(&["a", "b", "c", "d", "a"], Duration::ZERO);
        assert_eq!(full, r#"{otel_metric_overflow="true"} 2 {k="a"} 2 {k="b"} 1"#);
        assert_eq!(count(&["a"], IDLE), r#"{k="a"} 3"#);
        assert_eq!(count(&["c\"\\\n"], IDLE), r#"{k="a"} 3 {k="c\"\\\n"} 1"#);
    }
}
