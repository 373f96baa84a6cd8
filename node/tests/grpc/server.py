"""A grpcio server with all four kinds of methods, health and reflection. Prints its port, and ends with its input."""

import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool
from google.protobuf.wrappers_pb2 import StringValue as Text
from grpc_health.v1 import health, health_pb2_grpc
from grpc_reflection.v1alpha import reflection


def say(request, context):
    context.set_trailing_metadata([item for item in context.invocation_metadata() if item.key.startswith("echo")])
    return request


def fail(request, context):
    context.abort(grpc.StatusCode.INVALID_ARGUMENT, request.value)


def watch(request, context):
    ended = threading.Event()
    if context.add_callback(ended.set):
        yield request
        ended.wait()


METHODS = {
    "Say": (grpc.unary_unary_rpc_method_handler, say),
    "Fail": (grpc.unary_unary_rpc_method_handler, fail),
    "Denied": (grpc.unary_unary_rpc_method_handler, say),
    "TimeLeft": (grpc.unary_unary_rpc_method_handler, lambda _, context: Text(value=str(context.time_remaining()))),
    "Split": (grpc.unary_stream_rpc_method_handler, lambda text, _: (Text(value=word) for word in text.value.split())),
    "Watch": (grpc.unary_stream_rpc_method_handler, watch),
    "Join": (grpc.stream_unary_rpc_method_handler, lambda texts, _: Text(value=" ".join(text.value for text in texts))),
    "Chat": (grpc.stream_stream_rpc_method_handler, lambda texts, _: texts),
}
handlers = {name: kind(method, Text.FromString, Text.SerializeToString) for name, (kind, method) in METHODS.items()}

file = descriptor_pb2.FileDescriptorProto(name="echo.proto", package="test.v1", syntax="proto3")
file.dependency.append("google/protobuf/wrappers.proto")
service = file.service.add(name="Echo")
for name, handler in handlers.items():
    method = service.method.add(name=name)
    method.input_type = method.output_type = ".google.protobuf.StringValue"
    method.client_streaming, method.server_streaming = handler.request_streaming, handler.response_streaming
descriptor_pool.Default().Add(file)

server = grpc.server(ThreadPoolExecutor(16), [grpc.method_handlers_generic_handler("test.v1.Echo", handlers)])
health_pb2_grpc.add_HealthServicer_to_server(health.HealthServicer(), server)
reflection.enable_server_reflection(["test.v1.Echo", health.SERVICE_NAME], server)
port = server.add_insecure_port("127.0.0.1:0")
server.start()
print(port, flush=True)
sys.stdin.read()
