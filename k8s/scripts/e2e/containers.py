"""Scenarios with managed containers. Their images run server.c."""

import base64
import http.server
import threading
import time

from ..common import REPOSITORY, expect, wait_for
from .gateway import is_ready, resource, service

EXAMPLES = REPOSITORY / "api/tests/examples"
# Each image's version and port. The last three have the names that the examples use.
IMAGES = {
    "registry.test/web:1": ("1", 8080),
    "registry.test/web:2": ("2", 8080),
    "ghcr.io/org/image:tag": ("tag", 3000),
    "ghcr.io/org/my-api:v1": ("v1", 80),
    "ghcr.io/org/my-api:v2": ("v2", 80),
}


def container(image="registry.test/web:1", **more):
    return {"container": {"image": image, "port": 8080, **more}}


def secret(name, value):
    return resource("Secret", name, data={"value": value})


def greeting(value):
    return secret("greeting", value)


def web(version=1):
    return service("web", container(f"registry.test/web:{version}", replicas=2, env=[{"name": "GREETING", "fromSecret": "greeting"}]))


def example(number):
    return next(EXAMPLES.glob(f"{number}*.yaml")).read_text().replace("<ORG>/<IMAGE>:<TAG>", "org/image:tag")


def await_upstream(gateway, name, words):
    """Waits until the column UPSTREAM of `octeliumctl get service` has `words`, and prints it."""

    def cell():
        head, *rows = gateway.ctl("get", "service").splitlines()
        column = head.find("UPSTREAM")  # It is the last one, and is missing while it is empty.
        text = next((row[column:] for row in rows if column >= 0 and row.split()[0] == name), "")
        expect(words in text, f"it is `{text}`")
        return text

    print(f"   {name}: {wait_for(f'`{words}` in the column UPSTREAM of {name}', cell)}")


def pod_names(gateway):
    return {pod["metadata"]["name"] for pod in gateway.managed_pods() if is_ready(pod)}


def await_rollout(gateway, before):
    """Waits until both pods of `web`, and no others, are replaced and the old ones are gone."""

    def is_done():
        pods = gateway.managed_pods()
        names = {pod["metadata"]["name"] for pod in pods}
        return all(map(is_ready, pods)) and len(names - before) == len(before - names) == 2

    wait_for("new pods of web", is_done, interval=1)


def examples(gateway, _):
    """Examples 04 and 08 by `octeliumctl apply --wait`, then 04 by `kubectl apply`."""
    before = pod_names(gateway)
    gateway.apply(secret("reg-password", "one"), secret("ghcr-token", "two"))
    for number, answers in {"04": {"/a": "tag hello /a"}, "08": {"/v1/a": "v1 hello /a", "/v2/b": "v2 hello /b"}}.items():
        start = time.monotonic()
        gateway.ctl("apply", "-", "--wait", stdin=example(number))
        print(f"   example {number} is ready after {time.monotonic() - start:.1f} s")
        for path, body in answers.items():
            gateway.expect_answer("my-api", path, body)
    gateway.ctl("delete", "service", "my-api")

    gateway.kubectl("apply", "--filename=-", stdin="apiVersion: octelium.com/v1\n" + example("04"))
    gateway.kubectl("wait", "--for=condition=Ready", "services.octelium.com/my-api", "--timeout=2m")
    gateway.expect_answer("my-api", "/a", "tag hello /a")
    await_upstream(gateway, "my-api", "3/3 ready")
    gateway.kubectl("delete", "services.octelium.com/my-api")
    wait_for("the examples' pods to go, and no others", lambda: pod_names(gateway) == before)


def new_image(gateway, _):
    """The managed container under load gets a new image."""
    before = pod_names(gateway)
    gateway.apply(web(version=2))
    await_rollout(gateway, before)
    expect(gateway.call("web")[1].startswith("2 "), "the old image still answers")


def changed_secret(gateway, _):
    """A changed Secret rolls the pods that use it."""
    before = pod_names(gateway)
    gateway.apply(greeting("welcome"))
    await_rollout(gateway, before)
    expect(" welcome " in gateway.call("web")[1], "the pods have the old value")


class Registry(http.server.BaseHTTPRequestHandler):
    """Has no images, and refuses everyone the repository `private`."""

    def do_GET(self):
        self.server.authorizations.add(self.headers["Authorization"])
        self.send_response(401 if self.path.startswith("/v2/private/") else 404)
        self.send_header("WWW-Authenticate", 'Basic realm="registry"')
        self.end_headers()

    do_HEAD = do_GET

    def log_message(self, *_):
        pass


def bad_images(gateway, _):
    """An image doesn't exist, a registry refuses: the Services say so."""
    # containerd speaks plain HTTP to a registry on loopback.
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Registry) as registry:
        registry.authorizations = set()
        threading.Thread(target=registry.serve_forever, daemon=True).start()
        host = f"127.0.0.1:{registry.server_port}"
        credentials = {"usernamePassword": {"username": "linus", "password": {"fromSecret": "expired"}}}
        gateway.apply(
            secret("expired", "old-password"),
            service("missing", container(f"{host}/missing:1")),
            service("refused", container(f"{host}/private:1", credentials=credentials)),
            wait=False,
        )
        # A kubelet that doesn't see the new Secret yet pulls without it, and tries again later.
        expected = "Basic " + base64.b64encode(b"linus:old-password").decode()
        wait_for("the credentials at the registry", lambda: expected in registry.authorizations)
        for name, reason in {"missing": "not found", "refused": "401 Unauthorized"}.items():
            await_upstream(gateway, name, reason)
            expect((answer := gateway.call(name))[0] in (502, 503), f"{name} answered {answer}")
            gateway.ctl("delete", "service", name)
        registry.shutdown()


SCENARIOS = [examples, new_image, changed_secret, bad_images]
