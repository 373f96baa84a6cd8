"""Registers a passkey through an invitation, and prints a page, by default the console's first. Arguments: LINK [PATH]."""

import base64
import hashlib
import html
import json
import re
import ssl
import sys
import urllib.parse
import urllib.request

# Nothing is signed at a registration, so any point of P-256 will do. This is the curve's generator.
X = bytes.fromhex("6b17d1f2e12c4247f8bce6e563a440f277037d812deb33a0f4a13945d898c296")
Y = bytes.fromhex("4fe342e2fe1a7f9b8ee7eb4a7c0f9e162bce33576b315ececbb6406837bf51f5")
ORIGIN, TOKEN = sys.argv[1].split("/invite#")
TLS = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile="ca.pem"))
BROWSER = urllib.request.build_opener(TLS, urllib.request.HTTPCookieProcessor())


def visit(path: str, form: bytes | None = None) -> str:
    headers = {"Origin": ORIGIN, "Accept": "text/html", "Sec-Fetch-Site": "same-origin"}
    return str(BROWSER.open(urllib.request.Request(ORIGIN + path, form, headers)).read().decode())


def submit(page: str, path: str, **fields: str) -> str:
    hidden = {name: html.unescape(value) for name, value in re.findall(r'type="hidden" name="([^"]+)" value="([^"]*)"', page)}
    return visit(path, urllib.parse.urlencode(hidden | fields).encode())


def encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def register(page: str) -> str:
    options = json.loads(html.unescape(re.findall(r'data-options="([^"]+)"', page)[0]))
    client = json.dumps({"type": "webauthn.create", "challenge": options["challenge"], "origin": ORIGIN})
    identifier = X[:16]
    key = b"\xa5\x01\x02\x03\x26\x20\x01\x21\x58\x20" + X + b"\x22\x58\x20" + Y
    data = hashlib.sha256(options["rp"]["id"].encode()).digest() + b"\x45" + bytes(21) + b"\x10" + identifier + key
    attestation = b"\xa3\x63fmt\x64none\x67attStmt\xa0\x68authData\x58" + bytes([len(data)]) + data
    response = {"clientDataJSON": encode(client.encode()), "attestationObject": encode(attestation)}
    return json.dumps({"id": encode(identifier), "rawId": encode(identifier), "type": "public-key", "response": response})


offer = submit(visit("/invite"), "/invite", token=TOKEN)
submit(offer, "/invite/accept", response=register(offer), label="laptop")
print(visit(sys.argv[2] if len(sys.argv) > 2 else "/console"))
