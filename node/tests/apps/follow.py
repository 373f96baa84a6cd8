"""Follows the manual's pages on log-in, web applications and leaving with real programs.

`run` starts it. Arguments: KEYCLOAK BINARIES MCP_PYTHON.
"""

import json
import os
import re
import socket
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import requests
from browser import Browser
from leave import off_board
from steps import APP, APPLICATIONS, KEYCLOAK, LOGIN, PASSWORD, PORTAL, administer, block, run, run_with_browser, serving, step, wait_until
from streamlit.proto.BackMsg_pb2 import BackMsg
from websocket import WebSocket, WebSocketBadStatusException

HOSTS = f"""127.0.0.1 localhost {socket.gethostname()} example.com octelium-api.example.com app.example.com
127.0.0.2 sso.example.org
127.0.0.3 events.example.com
127.0.0.4 tools.example.com
"""

DJANGO_URLS = """
import identity
from django.http import HttpResponse
from django.middleware.csrf import get_token
from django.urls import path

def note(request):
    if request.method == "POST":
        return HttpResponse(f"{identity.person(request)['email']} wrote {request.POST['text']} at {request.build_absolute_uri()}")
    return HttpResponse(f'<form method="post"><input type="hidden" name="csrfmiddlewaretoken" value="{get_token(request)}"></form>')

urlpatterns = [path("note/", note)]
"""
STREAMLIT_APP = """
import identity
import streamlit

streamlit.text(f"hello {identity.person(streamlit.context)['email']}")
"""


def isolate(keycloak: str, binaries: str, home: str) -> None:
    os.chdir(home)
    path = f"{binaries}:{Path(sys.executable).parent}:{os.environ['PATH']}"
    os.environ.clear()
    os.environ.update(
        PATH=path,
        HOME=home,
        LANG="C.UTF-8",
        BROWSER="true",
        SSL_CERT_FILE=f"{home}/trusted.pem",
        REQUESTS_CA_BUNDLE=f"{home}/trusted.pem",
        JUPYTER_TOKEN=PASSWORD,
        STREAMLIT_BROWSER_GATHER_USAGE_STATS="false",
        KC_BOOTSTRAP_ADMIN_USERNAME="admin",
        KC_BOOTSTRAP_ADMIN_PASSWORD=PASSWORD,
        JAVA_OPTS_APPEND="-XX:TieredStopAtLevel=1",
        # Keeps Keycloak from trying the system's bus.
        DBUS_SYSTEM_BUS_ADDRESS=f"unix:path={home}/none",
    )
    Path("hosts").write_text(HOSTS)
    run(f"""ip link set lo up
        mount --bind hosts /etc/hosts
        mount -t tmpfs keycloak '{keycloak}/data'
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -out sso.pem -keyout sso.key -subj /CN=sso.example.org \
            -addext subjectAltName=DNS:sso.example.org -addext basicConstraints=CA:FALSE
        cp sso.pem trusted.pem""")


def create_realm() -> None:
    def user(name: str, groups: list[str]) -> dict[str, object]:
        names = {"username": name, "firstName": name.title(), "lastName": "Example", "email": f"{name}@example.com"}
        return {**names, "enabled": True, "emailVerified": True, "groups": groups, "credentials": [{"type": "password", "value": PASSWORD}]}

    wait_until("Keycloak", lambda: requests.get(f"{KEYCLOAK}/realms/master").ok)
    users = [user("alice", ["/staff"]), user("bob", [])]
    administer("POST", "", {"realm": "corp", "enabled": True, "groups": [{"name": "staff"}], "users": users})


def set_up_login(alice: Browser) -> None:
    with step("register the gateway"):
        client = administer("POST", "/corp/clients", json.loads(block(LOGIN, "clientId"))).headers["Location"].rsplit("/", 1)[1]
        secret = administer("GET", f"/corp/clients/{client}/client-secret").json()["value"]
        run(block(LOGIN, "create secret"), typed=f"{secret}\n")
    with step("describe the provider"):
        run(block(LOGIN, "create identityprovider company"))
        run(block(LOGIN, "logOutAtProvider"))
    check, trial = block(LOGIN, "check identityprovider").splitlines()
    with step("check it"):
        printed = run(check)
        assert re.search("client secret +ok", printed), printed
    with step("check finds a wrong secret"):
        run("octeliumctl update secret company-sso --file -", typed="wrong")
        assert re.search("client secret +failed", run(f"! {check}"))
        run("octeliumctl update secret company-sso --file -", typed=secret)
    with step("a trial log-in"):
        printed = run_with_browser(trial, Browser("alice", PASSWORD))
        assert "alice@example.com" in printed and "staff" in printed, printed
        assert "alice" not in run("octeliumctl get user")
        run(block(LOGIN, "create user alice"))
    with step("publish the application"):
        Path("identity.py").write_text(block(APPLICATIONS, "# identity.py"))
        run(block(APPLICATIONS, "create service app"))
    with step("log in to the portal"):
        assert "app.example.com" in alice.open(PORTAL).text
    with step("log in the command line"):
        login, mine = block(LOGIN, "--mine").splitlines()
        assert "Logged in to example.com as alice" in run_with_browser(login, alice)
        assert "app.example.com" in run(mine)
    with step("someone outside the Group is denied"):
        page = Browser("bob", PASSWORD).open(APP)
        assert (page.status_code, page.headers["X-Octelium-Error"]) == (403, "DENIED"), page.text


def post_a_django_form() -> None:
    run("django-admin startproject notes .")
    with open("notes/settings.py", "a") as settings:
        settings.write(block(APPLICATIONS, "ALLOWED_HOSTS"))
    Path("notes/urls.py").write_text(DJANGO_URLS)
    with serving("python manage.py runserver --noreload 127.0.0.1:8000", ("127.0.0.1", 8000)):
        browser = Browser("alice", PASSWORD)
        page = browser.submit(browser.open(f"{APP}/note?draft=1"), text="hello")
        assert page.text == f"alice@example.com wrote hello at {APP}/note/?draft=1", page.text


def receive(websocket: WebSocket, text: str) -> None:
    while text.encode() not in (frame := websocket.recv_data()[1]):
        assert websocket.connected, frame


def run_a_jupyter_cell() -> None:
    # The test is root in its namespace.
    with serving(f"{block(APPLICATIONS, 'jupyter lab').strip()} --allow-root", ("127.0.0.1", 8000)):
        browser = Browser("alice", PASSWORD)
        assert "JupyterLab" in browser.open(f"{APP}/lab?token={PASSWORD}").text
        started = browser.post(f"{APP}/api/kernels", headers={"Origin": APP, "Authorization": f"token {PASSWORD}"})
        assert started.status_code == 201, started.text
        channels = browser.websocket(f"{APP}/api/kernels/{started.json()['id']}/channels", origin=APP)
        header = {"msg_id": "1", "msg_type": "execute_request", "session": "1", "username": "", "version": "5.3"}
        content = {"code": "print('answer', 6 * 7)", "silent": False}
        channels.send(json.dumps({"channel": "shell", "header": header, "parent_header": {}, "metadata": {}, "content": content}))
        receive(channels, "answer 42")


def run_a_streamlit_script(alice: Browser) -> None:
    Path("app.py").write_text(STREAMLIT_APP)
    with serving(block(APPLICATIONS, "streamlit run"), ("127.0.0.1", 8000)):
        assert "Streamlit" in alice.open(APP).text
        try:
            alice.websocket(f"{APP}/_stcore/stream", origin="https://other.example.com")
            raise AssertionError("another Service's page has opened the WebSocket")
        except WebSocketBadStatusException as refusal:
            assert refusal.resp_headers["x-octelium-error"] == "ORIGIN_DENIED"
        stream = alice.websocket(f"{APP}/_stcore/stream", origin=APP, protocols=["streamlit"])
        stream.send_binary(BackMsg(rerun_script={"query_string": ""}).SerializeToString())
        receive(stream, "hello alice@example.com")

        page = alice.submit(alice.open(f"{APP}/.octelium/logout"))
        assert page.url == f"{PORTAL}/logout" and "You are logged out" in page.text, page.text
        assert Browser.is_closed(stream)
        passwords = alice.passwords_typed
        assert "Streamlit" in alice.open(APP).text and alice.passwords_typed == passwords + 1, "Keycloak's session has ended too"


def follow(mcp_python: str) -> None:
    with step("create a realm"):
        create_realm()
    alice = Browser("alice", PASSWORD)
    set_up_login(alice)
    with step("Django: a form, with the identity token"):
        post_a_django_form()
    with step("JupyterLab: a kernel's WebSocket"):
        run_a_jupyter_cell()
    with step("Streamlit: its WebSocket, until a log-out"):
        run_a_streamlit_script(alice)
    off_board(mcp_python)


@contextmanager
def three_nodes() -> Iterator[None]:
    def node(host: str, more: str) -> str:
        return f"octelium-node start --domain example.com --listen https://{host}:443 --cluster-listen {host}:7443 {more}"

    with ExitStack() as nodes:
        nodes.enter_context(serving(node("127.0.0.1", "--data-dir data"), ("127.0.0.1", 443)))
        wait_until("the token of root", Path("data/root.token").exists)
        run("cat data/ca.pem >> trusted.pem; octeliumctl --domain example.com login --auth-token - < data/root.token")
        for host in ["127.0.0.3", "127.0.0.4"]:
            joining = f'--data-dir {host} --join "$(octelium-node token create --data-dir data)"'
            nodes.enter_context(serving(node(host, joining), (host, 443)))
        yield


def keycloak_command(keycloak: str) -> str:
    return (
        f"'{keycloak}/bin/kc.sh' start --optimized --cache local --hostname {KEYCLOAK} --http-host 127.0.0.2 --https-port 443"
        ' --https-certificate-file "$HOME/sso.pem" --https-certificate-key-file "$HOME/sso.key" --truststore-paths "$HOME/data/ca.pem"'
    )


def main(keycloak: str, binaries: str, mcp_python: str) -> None:
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as home:
        isolate(keycloak, binaries, home)
        with three_nodes(), serving(keycloak_command(keycloak), ("127.0.0.2", 443)):
            follow(mcp_python)


if __name__ == "__main__":
    main(*sys.argv[1:])
