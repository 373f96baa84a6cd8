"""An external processor on grpcio and Envoy's own stubs. The query of a request says what it does with that request.

Usage: processor.py [CERTIFICATE KEY CA]. With the three texts it asks for mutual TLS. It prints its port and ends with its standard input.
"""

import json
import sys
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import parse_qsl, urlsplit

import grpc
from envoy.extensions.filters.http.ext_proc.v3.processing_mode_pb2 import ProcessingMode
from envoy.service.ext_proc.v3 import external_processor_pb2_grpc as service
from envoy.service.ext_proc.v3.external_processor_pb2 import ProcessingResponse
from google.protobuf.json_format import MessageToDict


def header(key, value, **more):
    return {"header": {"key": key, "raw_value": str(value).encode()}, **more}


def lines(header_map):
    return [(line.key, line.raw_value.decode()) for line in header_map.headers]


class Conversation:
    """One stream. What it is sent, it reports in headers, bodies and trailers, so that the upstream and the client show it."""

    def __init__(self, config):
        self.modes = {"request": config.request_body_mode, "response": config.response_body_mode}
        self.wishes = {}
        self.held = []

    def headers(self, side, message, request):
        seen = [line for line in lines(message.headers) if line[0].startswith((":", "t-"))]
        report = [sorted(seen), message.end_of_stream, MessageToDict(request).get("attributes")]
        edits = [
            header("t-seen", json.dumps(report, sort_keys=True)),
            header("t-replaced", "new"),
            header("t-appended", "new", append={"value": True}),
            header("t-overwritten", "new", append_action="OVERWRITE_IF_EXISTS_OR_ADD"),
            header("t-added", "new", append_action="ADD_IF_ABSENT"),
            header("t-empty", ""),
        ]
        common = {"header_mutation": {"set_headers": edits, "remove_headers": ["t-removed", "t-added"]}}
        if "pseudo" in self.wishes:
            edits += [header(":path", "/new?a=b"), header(":method", "PUT")] if side == "request" else [header(":status", 202)]
        if self.wishes.get("replace") == side:
            edits.append(header("content-length", 8))
            common.update(status="CONTINUE_AND_REPLACE", body_mutation={"body": b"replaced"})
        answer = {f"{side}_headers": {"response": common}}
        if "override" in self.wishes and side == "request":
            mode = ProcessingMode.BodySendMode.Value(self.wishes["override"])
            self.modes = {"request": mode, "response": mode}
            answer["mode_override"] = {"request_body_mode": mode, "response_body_mode": mode, "request_trailer_mode": "SEND", "response_trailer_mode": "SEND"}
        return [answer]

    def body(self, side, message, _request):
        def answer(**common):
            return {f"{side}_body": {"response": common}}

        body = b"" if "clear" in self.wishes else message.body.upper() + (b"<end>" if message.end_of_stream else b"")
        if self.modes[side] == ProcessingMode.FULL_DUPLEX_STREAMED:
            chunks = [{"body": body[:1]}, {"body": body[1:], "end_of_stream": message.end_of_stream}]
            return [answer(body_mutation={"streamed_response": chunk}) for chunk in chunks]
        if "keep" in self.wishes:
            return [answer()]
        # In STREAMED, Envoy applies such edits or not, depending on how early the body has arrived.
        is_buffered = self.modes[side] == ProcessingMode.BUFFERED
        edits = [header("content-length", len(body)), header("t-body", len(message.body))] if is_buffered else []
        return [answer(header_mutation={"set_headers": edits}, body_mutation={"body": body} if body else {"clear_body": True})]

    def trailers(self, side, message, _request):
        edits = [header("t-seen", json.dumps(lines(message.trailers)))]
        return [{f"{side}_trailers": {"header_mutation": {"set_headers": edits, "remove_headers": ["t-removed"]}}}]

    def answers(self, stage, request):
        if self.wishes.get("immediate") == stage:
            headers = {"set_headers": [header("t-stage", stage)]}
            return [{"immediate_response": {"status": {"code": 409}, "headers": headers, "body": b"stopped"}}]
        side, part = stage.split("_")
        message = getattr(request, stage)
        self.held += getattr(self, part)(side, message, request)
        # Like a processor that routes by the body: it answers nothing, not even the headers, before the end.
        if "hold" in self.wishes and part != "trailers" and not message.end_of_stream:
            return []
        answers, self.held = self.held, []
        return answers


class Processor(service.ExternalProcessorServicer):
    def Process(self, requests, context):
        conversation = None
        for request in requests:
            conversation = conversation or Conversation(request.protocol_config)
            stage = request.WhichOneof("request")
            if stage == "request_headers":
                path = dict(lines(request.request_headers.headers))[":path"]
                conversation.wishes = dict(parse_qsl(urlsplit(path).query, keep_blank_values=True))
            if conversation.wishes.get("close") == stage:
                return
            if conversation.wishes.get("fail") == stage:
                context.abort(grpc.StatusCode.INTERNAL, "as wished")
            if "ctx" in conversation.wishes:
                ctx = json.dumps(MessageToDict(request.metadata_context.filter_metadata["ctx"]))
                yield ProcessingResponse(immediate_response={"status": {"code": 200}, "body": ctx.encode()})
                return
            for answer in conversation.answers(stage, request):
                yield ProcessingResponse(**answer)


def main():
    server = grpc.server(ThreadPoolExecutor(32))
    service.add_ExternalProcessorServicer_to_server(Processor(), server)
    if sys.argv[1:]:
        certificate, key, ca = (text.encode() for text in sys.argv[1:])
        port = server.add_secure_port("127.0.0.1:0", grpc.ssl_server_credentials([(key, certificate)], ca, require_client_auth=True))
    else:
        port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    print(port, flush=True)
    sys.stdin.read()
    server.stop(None)


main()
