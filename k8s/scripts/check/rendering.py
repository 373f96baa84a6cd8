"""Checks that need only Helm."""

import json
import re
import shutil
import tempfile
from pathlib import Path

from .. import image
from ..common import CHART, K8S, expect, expect_refusal, run
from ..testenv.cluster import PROGRAMS

REQUIRED = "--set=domain=example.com,image.repository=registry.example.com/octelium"
ALL_OPTIONS = Path(__file__).with_name("all-options.yaml")
CRDS = CHART / "files/crds"
NO_CRDS = "--set=crds.install=false"
HAS_GATEWAY_API = "--api-versions=gateway.networking.k8s.io/v1/GatewayClass"
MANIFESTS = K8S / "manifests/gateway.yaml"
MANIFESTS_HEAD = """\
# Generated from k8s/chart by `k8s/check --update-manifests`.
# Set the image and OCTELIUM_NODE_DOMAIN. The CRDs are in k8s/chart/files/crds.
"""


def template(*arguments):
    return run(PROGRAMS / "helm", "template", "gateway", CHART, "--namespace=octelium", REQUIRED, *arguments)


def manifests():
    return MANIFESTS_HEAD + re.sub(r"^(# Source: .*)?\n", "", template(NO_CRDS, "--set=edition=2"), flags=re.MULTILINE)


def the_chart_passes_lint():
    run(PROGRAMS / "helm", "lint", "--strict", CHART, REQUIRED)
    run(PROGRAMS / "helm", "lint", "--strict", CHART, REQUIRED, NO_CRDS, "--values", ALL_OPTIONS)


def the_manifests_are_up_to_date():
    expect(MANIFESTS.read_text() == manifests(), "k8s/manifests is outdated: run `k8s/check --update-manifests`")
    expect(f'/octelium:{image.version()}"' in MANIFESTS.read_text(), "the chart's appVersion isn't the workspace's version")


def the_same_values_render_the_same_text():
    text = template("--values", ALL_OPTIONS)
    expect(text == template("--values", ALL_OPTIONS, "--is-upgrade"), "two renderings differ")
    expect("\nkind: Secret\n" not in text, "the chart renders a Secret")
    expect("helm.sh/hook" not in text, "Argo CD would get a hook, and delete it at the next sync")
    expect("\n  replicas:" not in text, "the chart renders replicas that no value sets")
    expect("\n  replicas: 0\n" in template(NO_CRDS, "--set=replicas=0"), "replicas=0 is ignored")


def the_grace_period_lets_model_calls_drain() -> None:
    for values, requests, model_calls in [
        ({}, 30, 900),
        ({"drainSeconds": 5}, 5, 5),
        ({"modelDrainSeconds": 3600}, 30, 3600),
        ({"drainSeconds": 120, "modelDrainSeconds": 60}, 120, 120),
    ]:
        text = template(NO_CRDS, *(f"--set=shutdown.{name}={value}" for name, value in values.items()))
        found = [int(seconds) for seconds in re.findall(r'(?:GracePeriodSeconds: |DRAIN_TIMEOUT\s+value: ")(\d+)', text)]
        expect(found == [5 + 60 + 60 + model_calls + 10, requests, model_calls], f"{values} gives the times {found}")


def view_age_max_is_a_value_or_a_setting() -> None:
    text = template(NO_CRDS, "--set=viewAgeMax=1h")
    expect(re.search(r'VIEW_AGE_MAX\s+value: "1h"', text), "viewAgeMax is ignored")
    expect("VIEW_AGE_MAX" not in template(NO_CRDS, "--set=settings.viewAgeMax=1h"), "settings.viewAgeMax is overridden")


def routes_add_only_what_is_turned_on() -> None:
    marks = {
        "gatewayAPI": ["kind: GatewayClass", "httproutes", "OCTELIUM_NODE_KUBERNETES_GATEWAY_API\n"],
        "ingress": ["kind: IngressClass", "ingresses", "OCTELIUM_NODE_KUBERNETES_INGRESS\n"],
    }
    shared = ["name: routefilters.octelium.com", "endPort: 29999", "OCTELIUM_NODE_KUBERNETES_ROUTE_SERVICE_TYPE\n"]
    every = [*marks["gatewayAPI"], *marks["ingress"], *shared]
    for chosen in (None, *marks):
        text = template(HAS_GATEWAY_API, *([f"--set={chosen}.enabled=true,gitops.enabled=false"] if chosen else []))
        found = [mark for mark in every if mark in text]
        expect(found == (marks[chosen] + shared if chosen else []), f"{chosen} renders {found}")
    # As after `helm upgrade --reuse-values` of a release that is older than these values.
    expect(template(NO_CRDS, "--set=gatewayAPI=null,ingress=null,routes=null") == template(NO_CRDS), "absent values change the chart")
    text = template(NO_CRDS, HAS_GATEWAY_API, "--values", ALL_OPTIONS, "--set=routes.loginPolicies={staff}")
    expect(text.count(": octelium.com/gateway-blue\n") == 4, "a class doesn't name the controller of gitops.class")
    expect(text.count('name: "octelium-blue-login"') == 2 and "helm.sh/hook" not in text, "the classes for log-in are wrong")


def each_ingress_class_names_its_service() -> None:
    more = "ingress.classes.inner.service.ipFamilies={IPv6},ingress.classes.vpn.addressOf=inner,routes.loginPolicies={staff}"
    text = template(NO_CRDS, "--values", ALL_OPTIONS, f"--set={more},service.ipFamilyPolicy=SingleStack")
    found = dict(re.findall(r'kind: IngressClass\nmetadata:\n  name: "(\S+)".*?service-name: gateway-(\S+)', text, re.DOTALL))
    wanted = {"octelium-blue": "ingress", "octelium-blue-login": "ingress", "inner": "ingress-inner", "vpn": "ingress-inner"}
    expect(found == wanted, f"the classes have the Services {found}")
    for shared in ('{"annotations":{"private":"true"},"nodePorts":{"443":30443}}', 'hsts-max-age: "31536000"', '{"ipFamilies":["IPv6"]}'):
        expect(text.count(shared) == 2, f"two classes should have {shared}")
    expect(text.count("is-default-class") == 1, "there isn't one default class")
    expect("https://[::]:8443" in text, "the pods don't listen on IPv6")


def numeric_tags_keep_their_digits():
    for tag in ("0", "1.10", "20261225", "1234e56"):
        expect(f'/octelium:{tag}"' in template(NO_CRDS, f"--set=image.tag={tag}"), f"the tag {tag} is changed")
    expect_refusal("/image/tag", template, "--set-json=image.tag=1.10")


def wrong_values_are_refused_by_name():
    for value, words in {
        "domain=": "domain is required",
        "domain=https://example.com": "/domain",
        "image.repository=": "image.repository is required",
        "image.repository=registry.test:5000/octelium:1": "/image/repository",
        "replicaCount=3": "replicaCount",
        "persistence.size=10GB": "/persistence/size",
        "replicas=3,autoscaling.enabled=true": "set only one",
        r"podLabels.app\.kubernetes\.io/name=other": "app.kubernetes.io/name selects",
        "settings.drainTimeout=1h": "settings.drainTimeout is managed",
        "extraEnv[0].name=OCTELIUM_NODE_DATA_DIR": "OCTELIUM_NODE_DATA_DIR is managed",
        "tls.certManager.enabled=true": "issuerRef.name",
        "service.proxyProtocol=true": "proxyProtocolFrom",
        "containers.serviceAccounts[0]=gateway": "the gateway's own ServiceAccount",
        "containers.defaults.serviceAccountName=gateway": "the gateway's own ServiceAccount",
        "containers.defaults.resourceRequest.memory=64Mi": "/containers/defaults/resourceRequest/memory",
        "gitops.teams[0].namespace=octelium": "the gateway's own namespace",
        "gitops.teams[0].namespace=payments,gitops.enabled=false": "gitops.teams needs",
        "routes.loginPolicies[0]=staff": "routes.loginPolicies needs",
        "ingress.enabled=true,ingress.classes.a.addressOf=b": "ingress.classes.a.addressOf must name",
        "ingress.classes.a.service.selector.app=b": "/ingress/classes/a/service",
        "routes.serviceType=ExternalName": "/routes/serviceType",
        "settings.kubernetesIngress=true": "settings.kubernetesIngress is managed",
        "viewAgeMax=long": "/viewAgeMax",
        "viewAgeMax=1h,settings.viewAgeMax=5s": "settings.viewAgeMax is managed",
        "tunnel.hostPort=443": "/tunnel/hostPort",
        "tunnel.hostPort=7443": "gossip",
        "tunnel.hostPort=53820,settings.tunnelAddress=192.0.2.1": "settings.tunnelAddress is managed",
        "tunnel.hostPort=53820,extraEnv[0].name=HOST_IP": "HOST_IP is managed",
    }.items():
        expect_refusal(words, template, "--set", value)


def kustomize_finds_images_and_secrets():
    def resource(kind, **members):
        return {"apiVersion": "octelium.com/v1", "kind": kind, "metadata": {"name": "mine"}, **members}

    reference = {"kubernetesSecretRef": {"name": "keys", "key": "token"}}
    plugin = {"name": "check", "extProc": {"container": {"image": "app:1"}}}
    config = {"upstream": {"container": {"image": "app:1", "env": [{"name": "KEY", **reference}]}}, "http": {"plugins": [plugin]}}
    files = {
        "service.json": resource("Service", spec={"config": config, "dynamicConfig": {"configs": [config]}}),
        "secret.json": resource("Secret", spec={}, dataFrom=reference),
        "kustomization.yaml": {
            "resources": ["service.json", "secret.json"],
            "configurations": ["kustomizeconfig.yaml"],
            "images": [{"name": "app", "newTag": "2"}],
            "secretGenerator": [{"name": "keys", "literals": ["token=dummy"]}],
        },
    }
    with tempfile.TemporaryDirectory() as directory:
        shutil.copy(CHART / "files/kustomizeconfig.yaml", directory)
        for name, content in files.items():
            (Path(directory) / name).write_text(json.dumps(content))
        built = run(PROGRAMS / "kubectl", "kustomize", directory)
    expect(built.count("image: app:2") == 4, f"an image keeps its tag: {built}")
    expect(built.count("name: keys-") == 4, f"a reference misses the generated name: {built}")


CHECKS = [
    kustomize_finds_images_and_secrets,
    the_chart_passes_lint,
    the_manifests_are_up_to_date,
    the_same_values_render_the_same_text,
    the_grace_period_lets_model_calls_drain,
    view_age_max_is_a_value_or_a_setting,
    routes_add_only_what_is_turned_on,
    each_ingress_class_names_its_service,
    numeric_tags_keep_their_digits,
    wrong_values_are_refused_by_name,
]
