"""A stand-in for GitHub, on port 3000. It serves the directory `server`, and accepts only the token in GIT_TOKEN."""

import base64
import os
import subprocess
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

AUTHORIZATION = "Basic " + base64.b64encode(f"x-access-token:{os.environ['GIT_TOKEN']}".encode()).decode()


class Git(BaseHTTPRequestHandler):
    def read_body(self) -> bytes:
        if self.headers["Transfer-Encoding"] != "chunked":
            return self.rfile.read(int(self.headers.get("Content-Length", 0)))

        chunks = []
        while size := int(self.rfile.readline(), 16):
            chunks.append(self.rfile.read(size))
            self.rfile.readline()
        self.rfile.readline()
        return b"".join(chunks)

    def do_GET(self) -> None:
        if self.headers["Authorization"] != AUTHORIZATION:
            self.send_error(401)
            return

        path, _, query = self.path.partition("?")
        variables = {
            "PATH": os.environ["PATH"],
            "GIT_PROJECT_ROOT": os.path.abspath("server"),
            "GIT_HTTP_EXPORT_ALL": "1",
            "REMOTE_USER": "gateway",
            "REQUEST_METHOD": self.command,
            "PATH_INFO": path,
            "QUERY_STRING": query,
            "CONTENT_TYPE": self.headers.get("Content-Type", ""),
            "HTTP_CONTENT_ENCODING": self.headers.get("Content-Encoding", ""),
        }
        output = subprocess.run(["git", "http-backend"], input=self.read_body(), env=variables, stdout=subprocess.PIPE, check=False).stdout

        self.send_response_only(int(output.split()[1]) if output.startswith(b"Status:") else 200)
        self.flush_headers()
        self.wfile.write(output)

    do_POST = do_GET


ThreadingHTTPServer(("127.0.0.1", 3000), Git).serve_forever()
