"""A mock OpenID provider at sso.test, and the JWTs that it signs. sso.pem has its key and certificate, which protect nothing."""

import base64
import json
import subprocess
import tempfile
from pathlib import Path
from urllib.parse import parse_qs

HOST = "sso.test"
ISSUER = f"https://{HOST}"
PEM = Path(__file__).with_name("sso.pem")
KEY = {"kty": "OKP", "crv": "Ed25519", "kid": "1", "x": "x-gK8NNBISGNufxYPQ1924bHzrh7DvXqFQw-EwByUeg"}
# 2026-12-15 10:00:00 UTC, when the directory is written.
ISSUED_AT = 1797328800


def encode(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def jwt(person, audience, **more):
    claims = {"iss": ISSUER, "sub": person, "aud": audience, "iat": ISSUED_AT, "exp": ISSUED_AT + 3600}
    claims |= {"email": f"{person}@example.com", "email_verified": True} | more
    signed = ".".join(encode(json.dumps(part).encode()) for part in [{"alg": "EdDSA", "kid": "1"}, claims])

    # OpenSSL signs with Ed25519 only from a file.
    with tempfile.NamedTemporaryFile(buffering=0) as file:
        file.write(signed.encode())
        signature = subprocess.check_output(["openssl", "pkeyutl", "-sign", "-rawin", "-inkey", PEM, "-in", file.name])
    return f"{signed}.{encode(signature)}"


def respond(request):
    """The body of its response. A log-in's code is the person's name and the nonce, joined by a dot."""
    match request.path:
        case "/keys":
            return {"keys": [KEY]}
        case "/token":
            person, nonce = parse_qs(request.body)["code"][0].split(".", 1)
            return {"token_type": "Bearer", "access_token": "unused", "id_token": jwt(person, "gateway", nonce=nonce)}
    endpoints = {"authorization_endpoint": "/authorize", "token_endpoint": "/token", "jwks_uri": "/keys"}
    return {"issuer": ISSUER} | {name: ISSUER + path for name, path in endpoints.items()}
