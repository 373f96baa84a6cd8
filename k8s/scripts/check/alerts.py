"""Tests the alert rules with promtool, as a file and as the chart renders them."""

import json
import re
import tempfile
import textwrap
from pathlib import Path

from ..common import CHART, REPOSITORY, expect, expect_refusal, run
from .alert_cases import CASES, PLANNED_WORK, Series
from .rendering import NO_CRDS, template

RULES = CHART / "files/alerts.yaml"
PROMTOOL = REPOSITORY / "target/tools/telemetry/prometheus/usr/bin/promtool"
MANUAL = "https://docs.example.com/octelium"
OWN = 'namespace="octelium", job="gateway-nodes"'


def unit_test(name: str, series: Series, target: str, firing: list[str]) -> dict:
    """A test that exactly these alerts fire at some time within 70 minutes."""

    def scraped(selector: str) -> str:
        metric, _, labels = selector.rstrip("}").partition("{")
        return f'{metric}{{instance="node", {target}, {labels}}}'

    query = {
        "expr": 'max by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))',
        "eval_time": "70m",
        "exp_samples": [{"labels": f'{{alertname="{alert}"}}', "value": 1} for alert in firing],
    }
    inputs = [{"series": scraped(selector), "values": values} for selector, values in series.items()]
    return {"name": name, "interval": "1m", "input_series": inputs, "promql_expr_test": [query]}


def promtool(rules: str, tests: list[dict]) -> None:
    expect(PROMTOOL.exists(), "promtool is missing: run .ci/tools/prometheus")
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        (directory / "rules.yaml").write_text(rules)
        (directory / "tests.yaml").write_text(json.dumps({"rule_files": ["rules.yaml"], "tests": tests}))
        run(PROMTOOL, "test", "rules", directory / "tests.yaml")


def rules_that_read(series: Series) -> str:
    """The other rules would take most of the time. Planned work, which gets all rules, shows that none fires without its series."""
    metrics = {selector.partition("{")[0] for selector in series}

    def keep(rule: re.Match[str]) -> str:
        return rule[0] if any(metric in rule[0] for metric in metrics) else ""

    return re.sub(r"^( +)- alert: .*\n(\1 .*\n)+", keep, RULES.read_text(), flags=re.MULTILINE)


def each_alert_fires_for_its_cause_and_none_for_planned_work() -> None:
    untested = set(re.findall(r"- alert: (\w+)", RULES.read_text())) ^ CASES.keys()
    expect(not untested, f"these alerts lack a rule or a case: {untested}")
    promtool(RULES.read_text(), [unit_test(name, series, OWN, []) for name, series in PLANNED_WORK.items()])
    for alert, case in CASES.items():
        tests = [unit_test(f"{alert} fires", case.firing, OWN, [alert]), unit_test(f"{alert} is quiet", case.quiet, OWN, [])]
        promtool(rules_that_read(case.firing | case.quiet), tests)


def rendered_rules(**values: str) -> str:
    settings = json.dumps({"enabled": True} | values)
    text = template(NO_CRDS, f"--set-json=prometheusRule={settings}", "--show-only=templates/prometheusrule.yaml")
    return textwrap.dedent(text.partition("\nspec:\n")[2])


def a_release_alerts_only_on_its_own_nodes() -> None:
    expect("PrometheusRule" not in template(NO_CRDS), "the chart needs the Prometheus Operator by default")
    faults = {selector: values for case in CASES.values() for selector, values in case.firing.items()}
    for selector, own, other in [("", OWN, OWN.replace('"octelium"', '"other"')), ('job="a"', 'job="a"', OWN)]:
        rules = rendered_rules(selector=selector)
        promtool(rules, [unit_test("own nodes", faults, own, list(CASES)), unit_test("other nodes", faults, other, [])])


def each_alert_leads_to_its_remedy() -> None:
    """docs/check finds out whether the manual has these places."""
    rules = RULES.read_text()
    places = re.findall(r'^ +runbook: "(.+)"$', rules, re.MULTILINE)
    expect(len(places) == len(CASES), 'each alert needs the annotation `runbook: "PAGE.html#ANCHOR"`')

    plain = rendered_rules()
    expect(plain.count("runbook:") == len(places) and "runbook_url" not in plain, "without manualUrl, an alert must only name its page")
    expect_refusal("manualUrl", rendered_rules, manualUrl="docs.example.com")

    by_hand = run("sh", "-c", re.search(r"^# +(sed .*)", rules, re.MULTILINE)[1], cwd=RULES.parent)
    for linked in [by_hand, rendered_rules(manualUrl=MANUAL), rendered_rules(manualUrl=f"{MANUAL}/")]:
        links = re.findall(r'^ +runbook_url: "?(.+?)"?$', linked, re.MULTILINE)
        expect(links == [f"{MANUAL}/{place}" for place in places], f"the alerts have the links {links}")

    # This link depends on a label.
    labels = {"code": "OVERLOADED", "instance": "node"}
    annotations = {
        "summary": "node refuses requests with OVERLOADED, through no fault of the callers.",
        "runbook_url": f"{MANUAL}/errors.html#overloaded",
    }
    alert = {"exp_labels": labels | {"severity": "critical"}, "exp_annotations": annotations}
    test = {
        "interval": "1m",
        "input_series": [{"series": 'octelium_refusals_total{code="OVERLOADED", instance="node"}', "values": "0+1x5"}],
        "alert_rule_test": [{"alertname": "OcteliumCallersRefused", "eval_time": "5m", "exp_alerts": [alert]}],
    }
    promtool(by_hand, [test])


CHECKS = [each_alert_fires_for_its_cause_and_none_for_planned_work, a_release_alerts_only_on_its_own_nodes, each_alert_leads_to_its_remedy]
