//! The settings for OTLP. The standard `OTEL_*` variables fill in what isn't set.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::{Result, anyhow, bail, ensure};
use http::{HeaderName, HeaderValue};
use octelium_api::{
    core::cluster_config::spec::telemetry::receiver::Protocol,
    validate::telemetry::{NODE_RECEIVER, check_base, endpoint, is_reserved_header},
};
use octelium_telemetry::{Signal, ValueLimits};
use opentelemetry_semantic_conventions::attribute as semconv;
use percent_encoding::percent_decode_str;

use super::{
    CertificateFiles, Settings,
    destination::{Destination, HeaderSource, signal_url},
    environment::is_of_kubernetes,
};

/// What a node's own settings say about telemetry. The ClusterConfig decides what is `None`.
#[derive(Debug, Clone, Default)]
pub struct TelemetrySettings {
    /// The signals of the receiver `node`.
    pub destinations: Vec<Destination>,
    /// The share of sampled traces.
    pub ratio: Option<f64>,
    /// Whether the ratio overrides the flags of callers.
    pub ignores_parent: bool,
    /// Whether requests are counted by User.
    pub by_user: Option<bool>,
    /// The time between two exports of metrics.
    pub interval: Option<Duration>,
    /// How long the values of attributes may be.
    pub value_limits: ValueLimits,
    /// Attributes of the resource.
    pub resource: BTreeMap<String, String>,
    /// Variables that can't be used. They don't stop a node: platforms set them for all programs alike.
    pub warnings: Vec<String>,
}

/// A value with the name under which it was given.
struct Given {
    name: String,
    text: String,
}

impl Given {
    fn error(&self, message: impl std::fmt::Display) -> anyhow::Error {
        anyhow!("{}: {message}", self.name)
    }

    fn one_of<T: Copy>(&self, choices: &[(&str, T)]) -> Result<T> {
        let found = choices.iter().find(|(word, _)| word.eq_ignore_ascii_case(&self.text));
        let words = || choices.iter().map(|(word, _)| *word).collect::<Vec<_>>().join(", ");
        found.map(|(_, value)| *value).ok_or_else(|| self.error(format!("`{}` is not one of {}", self.text, words())))
    }

    fn milliseconds(&self) -> Result<Duration> {
        let number = self.text.parse().ok().filter(|number| (100..=3_600_000).contains(number));
        number.map(Duration::from_millis).ok_or_else(|| self.error("expected 100 to 3600000 milliseconds"))
    }

    /// A limit on lengths. No value is as long as the largest that is returned.
    fn length(&self) -> Result<u16> {
        let length: u64 = self.text.parse().map_err(|_| self.error("expected a number of characters"))?;
        Ok(length.try_into().unwrap_or(u16::MAX))
    }

    /// Reads `key=value,key=value` with percent-encoded values. The error doesn't quote them: they may be secret.
    fn pairs(&self) -> Result<Vec<(String, String)>> {
        let pairs = self.text.split(',').filter(|pair| !pair.trim().is_empty()).map(|pair| {
            let (key, value) = pair.split_once('=').filter(|(key, _)| !key.trim().is_empty())?;
            Some((key.trim().to_owned(), percent_decode_str(value.trim()).decode_utf8().ok()?.into_owned()))
        });
        pairs.collect::<Option<_>>().ok_or_else(|| self.error("expected `key=value` pairs, separated by commas"))
    }
}

struct Reader<'a> {
    /// The end of a variable's name, and the setting that wins over it.
    settings: Vec<(&'static str, &'static str, String)>,
    environment: &'a dyn Fn(&str) -> Option<String>,
}

/// Checks the settings with the variables of this process, and warns of each `OTEL_` variable that has no effect.
pub(super) fn of_process(settings: &Settings) -> Result<TelemetrySettings> {
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let value = |name: &str| std::env::var(name).ok().filter(|text| !text.trim().is_empty());
    let given = names.filter(|name| name.starts_with("OTEL_") && !is_of_kubernetes(name) && value(name).is_some());
    let unread = RefCell::new(given.collect::<BTreeSet<_>>());
    let mut checked = check(settings, &|name| {
        unread.borrow_mut().remove(name);
        value(name)
    })?;
    if !is_disabled(&value) {
        let warning =
            |name| format!("{name} has no effect: it isn't supported, is overridden, or needs another variable");
        checked.warnings.extend(unread.into_inner().into_iter().map(warning));
    }
    Ok(checked)
}

fn is_disabled(environment: &dyn Fn(&str) -> Option<String>) -> bool {
    environment("OTEL_SDK_DISABLED").is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
}

/// Checks the settings, and reads the variables that `environment` returns.
fn check(settings: &Settings, environment: &dyn Fn(&str) -> Option<String>) -> Result<TelemetrySettings> {
    let path = |path: &Option<std::path::PathBuf>| path.as_ref().map(|path| path.display().to_string());
    let own = [
        ("ENDPOINT", "otlpEndpoint", settings.otlp_endpoint.clone()),
        ("PROTOCOL", "otlpProtocol", settings.otlp_protocol.clone()),
        ("HEADERS", "otlpHeaders", settings.otlp_headers.clone().map(|secret| secret.0)),
        ("COMPRESSION", "otlpCompression", settings.otlp_compression.clone()),
        ("CERTIFICATE", "otlpCaFile", path(&settings.otlp_ca_file)),
        ("CLIENT_CERTIFICATE", "otlpClientCertificate", path(&settings.otlp_client_certificate)),
        ("CLIENT_KEY", "otlpClientKey", path(&settings.otlp_client_key)),
    ];
    let own = own.into_iter().filter_map(|(end, name, text)| Some((end, name, text.filter(|text| !text.is_empty())?)));
    let is_disabled = is_disabled(environment);
    let reader = Reader { settings: own.collect(), environment: if is_disabled { &|_| None } else { environment } };

    let mut checked = TelemetrySettings { by_user: settings.metrics_by_user, ..TelemetrySettings::default() };
    for signal in Signal::DEFAULT {
        match reader.destination(signal, &mut checked.warnings) {
            Ok(destination) => checked.destinations.extend(destination),
            Err(error) if reader.settings.is_empty() => {
                checked.warnings.push(format!("{error}; {} are not exported there", signal.name()));
            }
            Err(error) => return Err(error),
        }
    }
    if settings.otlp_node_logs == Some(true) && (!is_disabled || settings.otlp_endpoint.is_some()) {
        let logs = checked.destinations.iter().find(|destination| destination.signal == Signal::Logs).cloned();
        let logs = logs
            .ok_or_else(|| anyhow!("otlpNodeLogs: needs otlpEndpoint, or a variable that names a receiver of logs"))?;
        checked.destinations.push(Destination { signal: Signal::NodeLogs, ..logs });
    }
    if let Some((_, name, _)) = reader.settings.first() {
        ensure!(
            Signal::DEFAULT.iter().any(|signal| reader.get(*signal, "ENDPOINT").is_some()),
            "{name}: needs otlpEndpoint"
        );
    }
    for read in [Reader::sampler, Reader::interval, Reader::resource] {
        if let Err(error) = read(&reader, &mut checked) {
            checked.warnings.push(format!("{error}; the variable is ignored"));
        }
    }
    let mut limit = |of: &str| {
        let given = reader.variable(&format!("OTEL_{of}ATTRIBUTE_VALUE_LENGTH_LIMIT"));
        optional(given, Given::length, &mut checked.warnings)
    };
    let general = limit("")?;
    checked.value_limits = ValueLimits { spans: limit("SPAN_")?.or(general), logs: limit("LOGRECORD_")?.or(general) };
    if let Some(name) = reader.variable("OTEL_SERVICE_NAME") {
        checked.resource.insert(semconv::SERVICE_NAME.to_owned(), name.text);
    }
    if let Some(ratio) = settings.trace_ratio {
        ensure!((0.0..=1.0).contains(&ratio), "traceRatio: {ratio} is not between 0 and 1");
        checked.ratio = Some(ratio);
    }
    checked.warnings.sort();
    checked.warnings.dedup();
    Ok(checked)
}

impl Reader<'_> {
    fn variable(&self, name: &str) -> Option<Given> {
        let text = (self.environment)(name)?.trim().to_owned();
        (!text.is_empty()).then(|| Given { name: name.to_owned(), text })
    }

    /// The setting, else the signal's variable, else the general one.
    fn get(&self, signal: Signal, end: &str) -> Option<Given> {
        let setting = self.settings.iter().find(|(of, ..)| *of == end);
        setting
            .map(|(_, name, text)| Given { name: (*name).to_owned(), text: text.trim().to_owned() })
            .or_else(|| self.variable(&format!("OTEL_EXPORTER_OTLP_{}_{end}", signal.name().to_uppercase())))
            .or_else(|| self.variable(&format!("OTEL_EXPORTER_OTLP_{end}")))
    }

    fn destination(&self, signal: Signal, warnings: &mut Vec<String>) -> Result<Option<Destination>> {
        let (get, signal_name) = (|end| self.get(signal, end), signal.name().to_uppercase());
        let exporters = self.variable(&format!("OTEL_{signal_name}_EXPORTER"));
        let is_wanted =
            exporters.is_none_or(|list| list.text.split(',').any(|one| one.trim().eq_ignore_ascii_case("otlp")));
        let Some(mut given) = get("ENDPOINT").filter(|_| is_wanted) else { return Ok(None) };
        let protocols = [("grpc", Protocol::Grpc), ("http/protobuf", Protocol::HttpProtobuf)];
        let protocol = optional(get("PROTOCOL"), |given| given.one_of(&protocols), warnings)?.unwrap_or_default();
        let insecure = get("INSECURE");
        if !given.text.contains("://") && (protocol == Protocol::Grpc || insecure.is_some()) {
            let is_plain = insecure.is_some_and(|given| given.text.eq_ignore_ascii_case("true"));
            given.text.insert_str(0, if is_plain { "http://" } else { "https://" });
        }
        let (mut url, is_grpc) = endpoint(&given.text, protocol).map_err(|message| given.error(message))?;
        // A signal's own variable has the whole path.
        if !given.name.contains(&signal_name) {
            check_base(&url).map_err(|message| given.error(message))?;
            url = signal_url(url, signal, is_grpc);
        }
        let destination = Destination::new(NODE_RECEIVER, signal, &url, is_grpc, &Default::default());
        let mut destination = destination.map_err(|message| given.error(message))?;
        if let Some(file) = get("CERTIFICATE").or(get("CLIENT_CERTIFICATE")).filter(|_| url.scheme() == "http") {
            bail!(file.error("needs an endpoint that begins with `https://`"));
        }
        destination.ca_file = get("CERTIFICATE").map(|file| file.text.into());
        destination.certificate = match (get("CLIENT_CERTIFICATE"), get("CLIENT_KEY")) {
            (Some(chain), Some(key)) => Some(CertificateFiles { certificate: chain.text.into(), key: key.text.into() }),
            (Some(one), None) | (None, Some(one)) => {
                bail!(one.error("a client certificate and its key must be set together"))
            }
            (None, None) => None,
        };
        destination.headers = get("HEADERS").as_ref().map_or(Ok(Vec::new()), headers)?;
        let is_gzip = optional(get("COMPRESSION"), |given| given.one_of(&[("gzip", true), ("none", false)]), warnings)?;
        destination.is_gzip = is_gzip.unwrap_or_default();
        destination.timeout = optional(get("TIMEOUT"), Given::milliseconds, warnings)?.unwrap_or(destination.timeout);
        if signal == Signal::Metrics {
            let given = self.variable("OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE");
            let choices = [("cumulative", false), ("delta", true), ("lowmemory", true)];
            destination.is_delta = optional(given, |given| given.one_of(&choices), warnings)?.unwrap_or_default();
        }
        Ok(Some(destination))
    }

    fn sampler(&self, checked: &mut TelemetrySettings) -> Result<()> {
        let Some(sampler) = self.variable("OTEL_TRACES_SAMPLER") else { return Ok(()) };
        let (fixed, ignores_parent) = sampler.one_of(&[
            ("always_on", (Some(1.0), true)),
            ("always_off", (Some(0.0), true)),
            ("traceidratio", (None, true)),
            ("parentbased_always_on", (Some(1.0), false)),
            ("parentbased_always_off", (Some(0.0), false)),
            ("parentbased_traceidratio", (None, false)),
        ])?;
        let ratio = match fixed.is_none().then(|| self.variable("OTEL_TRACES_SAMPLER_ARG")).flatten() {
            Some(given) => {
                let ratio = given.text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
                ratio.ok_or_else(|| given.error("expected 0 to 1"))?
            }
            None => fixed.unwrap_or(1.0),
        };
        (checked.ratio, checked.ignores_parent) = (Some(ratio), ignores_parent);
        Ok(())
    }

    fn interval(&self, checked: &mut TelemetrySettings) -> Result<()> {
        checked.interval =
            self.variable("OTEL_METRIC_EXPORT_INTERVAL").map(|given| given.milliseconds()).transpose()?;
        Ok(())
    }

    fn resource(&self, checked: &mut TelemetrySettings) -> Result<()> {
        if let Some(attributes) = self.variable("OTEL_RESOURCE_ATTRIBUTES") {
            checked.resource.extend(attributes.pairs()?);
        }
        Ok(())
    }
}

/// Reads a value that has a default. A wrong variable is ignored, as the specification asks.
fn optional<T>(
    given: Option<Given>,
    read: impl Fn(&Given) -> Result<T>,
    warnings: &mut Vec<String>,
) -> Result<Option<T>> {
    match given.as_ref().map(read).transpose() {
        Err(error) if given.is_some_and(|given| given.name.starts_with("OTEL_")) => {
            warnings.push(format!("{error}; the variable is ignored"));
            Ok(None)
        }
        read => read,
    }
}

fn headers(given: &Given) -> Result<Vec<(HeaderName, HeaderSource)>> {
    let headers = given.pairs()?.into_iter().map(|(key, value)| {
        let name = key.parse::<HeaderName>().ok().filter(|name| !is_reserved_header(name.as_str()))?;
        let mut value: HeaderValue = value.parse().ok()?;
        value.set_sensitive(true);
        Some((name, HeaderSource::Value(value)))
    });
    headers
        .collect::<Option<_>>()
        .ok_or_else(|| given.error("a header is invalid, or one that the exporter sets itself"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(settings: &Settings, variables: &[(&str, &str)]) -> Result<TelemetrySettings> {
        check(settings, &|name| {
            let short = name.trim_start_matches("OTEL_").trim_start_matches("EXPORTER_OTLP_");
            variables.iter().find(|(of, _)| *of == short).map(|(_, text)| (*text).to_owned())
        })
    }

    fn targets(variables: &[(&str, &str)]) -> Vec<String> {
        read(&Settings::default(), variables).unwrap().destinations.iter().map(|one| one.target.to_string()).collect()
    }

    #[test]
    fn variables_mean_what_they_do_in_the_sdks() {
        let variables =
            [("ENDPOINT", "http://a/otlp/\r"), ("TRACES_ENDPOINT", "http://b/x"), ("LOGS_EXPORTER", "None")];
        assert_eq!(targets(&variables), ["/otlp/v1/metrics", "/x"]);
        let grpc = "://a:4317/opentelemetry.proto.collector.logs.v1.LogsService/Export";
        assert_eq!(targets(&[("LOGS_ENDPOINT", "a:4317"), ("PROTOCOL", "GRPC")]), [format!("https{grpc}")]);
        assert_eq!(targets(&[("LOGS_ENDPOINT", "a:4317"), ("INSECURE", "true")]), [format!("http{grpc}")]);
        assert_eq!(targets(&[("LOGS_ENDPOINT", "http://a/x"), ("TIMEOUT", "10"), ("COMPRESSION", "zstd")]), ["/x"]);
        assert!(targets(&[("ENDPOINT", "http://a"), ("SDK_DISABLED", "TRUE")]).is_empty());
    }

    #[test]
    fn a_signals_own_limit_on_values_wins_unless_it_is_wrong() {
        let variables = [
            ("ATTRIBUTE_VALUE_LENGTH_LIMIT", "100"),
            ("SPAN_ATTRIBUTE_VALUE_LENGTH_LIMIT", "1000000"),
            ("LOGRECORD_ATTRIBUTE_VALUE_LENGTH_LIMIT", "-1"),
        ];
        let checked = read(&Settings::default(), &variables).unwrap();
        assert_eq!(checked.value_limits, ValueLimits { spans: Some(u16::MAX), logs: Some(100) });
        assert_eq!(checked.warnings.len(), 1);
    }

    #[test]
    fn a_wrong_variable_is_a_warning_and_a_wrong_setting_an_error() {
        let checked =
            read(&Settings::default(), &[("ENDPOINT", "http://a"), ("LOGS_HEADERS", "Bearer s3cret")]).unwrap();
        assert_eq!((checked.destinations.len(), checked.warnings.len()), (2, 1));
        assert!(checked.warnings[0].contains("LOGS_HEADERS") && !checked.warnings[0].contains("s3cret"));
        for (endpoint, expected) in
            [("a:4318", "needs a scheme"), ("http://a/v1/logs", "leave out"), ("", "needs otlp")]
        {
            let (otlp_endpoint, otlp_compression) = (Some(endpoint.to_owned()), Some("gzip".to_owned()));
            let error = read(&Settings { otlp_endpoint, otlp_compression, ..Settings::default() }, &[]).unwrap_err();
            assert!(error.to_string().contains(expected), "{error}");
        }
    }
}
