"""Opens the link of `octeliumctl console`, and submits a form. Arguments: CA_FILE LINK PATH NAME=VALUE..."""

import html
import re
import ssl
import sys
import urllib.parse
import urllib.request

ORIGIN, TOKEN = sys.argv[2].split("/console/open#")
TLS = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=sys.argv[1]))
BROWSER = urllib.request.build_opener(TLS, urllib.request.HTTPCookieProcessor())


def visit(path: str, form: bytes | None = None) -> str:
    headers = {"Origin": ORIGIN, "Accept": "text/html", "Sec-Fetch-Site": "same-origin"}
    return str(BROWSER.open(urllib.request.Request(ORIGIN + path, form, headers)).read().decode())


def submit(path: str, fields: dict[str, str]) -> None:
    hidden = {name: html.unescape(value) for name, value in re.findall(r'type="hidden" name="([^"]+)" value="([^"]*)"', visit(path))}
    visit(path, urllib.parse.urlencode(hidden | fields).encode())


submit("/console/open", {"token": TOKEN})
submit(sys.argv[3], dict(field.split("=", 1) for field in sys.argv[4:]))
