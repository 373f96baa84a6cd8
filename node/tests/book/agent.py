"""An A2A agent at the port in the first argument, which completes every task at once."""

import json
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Agent(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        if self.path != "/.well-known/agent-card.json":
            self.send_error(404)
            return
        interface = {"url": f"http://localhost:{sys.argv[1]}/", "protocolBinding": "JSONRPC", "protocolVersion": "1.0"}
        self.respond({"name": "travel", "supportedInterfaces": [interface]})

    def do_POST(self) -> None:
        call = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        task = {"id": "task", "contextId": "context", "status": {"state": "TASK_STATE_COMPLETED"}}
        self.respond({"jsonrpc": "2.0", "id": call["id"], "result": {"task": task}})

    def respond(self, document: object) -> None:
        body = json.dumps(document).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Agent).serve_forever()
