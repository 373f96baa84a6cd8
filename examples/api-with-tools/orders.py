"""A stand-in for your API, on port 8000. It accepts only the token in ORDERS_TOKEN, and stores nothing."""

import json
import os
from http.server import BaseHTTPRequestHandler, HTTPServer

AUTHORIZATION = "Bearer " + os.environ["ORDERS_TOKEN"]


class Orders(BaseHTTPRequestHandler):
    def respond(self, document: dict[str, object]) -> None:
        if self.headers["Authorization"] != AUTHORIZATION:
            self.send_error(401)
            return
        body = json.dumps(document).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self) -> None:
        self.respond({"item": "Coffee grinder", "cents": 4900})

    def do_POST(self) -> None:
        refund = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.respond({"refundedCents": refund["cents"]})

    do_DELETE = do_GET


HTTPServer(("127.0.0.1", 8000), Orders).serve_forever()
