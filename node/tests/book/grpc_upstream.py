"""A gRPC upstream that answers every message as server reflection answers `list`. Arguments: PORT SERVICE."""

import socketserver
import struct
import sys

DATA, HEADERS, SETTINGS, PING = 0, 1, 4, 6
END_STREAM, ACK, END_HEADERS = 1, 1, 4
PREFACE_BYTES = 24


def field(number, value):
    return bytes([number << 3 | 2, len(value)]) + value


def header(name, value):
    return bytes([0, len(name)]) + name + bytes([len(value)]) + value


class Reflection(socketserver.StreamRequestHandler):
    def send(self, kind, flags, stream, payload=b""):
        self.wfile.write(len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload)

    def handle(self):
        self.rfile.read(PREFACE_BYTES)
        self.send(SETTINGS, 0, 0)
        while head := self.rfile.read(9):
            kind, flags, stream = struct.unpack(">BBI", head[3:])
            payload = self.rfile.read(int.from_bytes(head[:3], "big"))
            if kind in (SETTINGS, PING) and not flags & ACK:
                self.send(kind, ACK, 0, payload if kind == PING else b"")
            if kind == HEADERS:
                self.send(HEADERS, END_HEADERS, stream, header(b":status", b"200") + header(b"content-type", b"application/grpc"))
            if kind == DATA and payload:
                services = field(6, field(1, field(1, sys.argv[2].encode())))
                self.send(DATA, 0, stream, struct.pack(">BI", 0, len(services)) + services)
            if kind in (DATA, HEADERS) and flags & END_STREAM:
                self.send(HEADERS, END_HEADERS | END_STREAM, stream, header(b"grpc-status", b"0"))


socketserver.ThreadingTCPServer(("127.0.0.1", int(sys.argv[1])), Reflection).serve_forever()
