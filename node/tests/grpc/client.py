"""Calls server.py through the gateway with grpcio. Arguments: address, host, CA file, access token."""

import queue
import sys
from pathlib import Path

import grpc
from google.protobuf.wrappers_pb2 import StringValue as Text
from grpc import StatusCode
from grpc_health.v1 import health_pb2, health_pb2_grpc

address, host, ca_file, token = sys.argv[1:]
tls = grpc.ssl_channel_credentials(Path(ca_file).read_bytes())
options = [("grpc.ssl_target_name_override", host), ("grpc.enable_http_proxy", 0)]
anonymous = grpc.secure_channel(f"ipv4:{address}", tls, options)
credentials = grpc.composite_channel_credentials(tls, grpc.access_token_call_credentials(token))
channel = grpc.secure_channel(f"ipv4:{address}", credentials, options)


def method(kind, name):
    return kind(f"/test.v1.Echo/{name}", lambda text: Text(value=text).SerializeToString(), lambda data: Text.FromString(data).value)


def fails(call, code, details=""):
    try:
        call()
    except grpc.RpcError as error:
        assert error.code() == code and error.details().startswith(details), error
    else:
        raise AssertionError(f"expected {code}")


say = method(channel.unary_unary, "Say")
metadata = (("echo", "text"), ("echo-bin", b"\0\xff"))
reply, call = say.with_call("hello", metadata=metadata)
assert (reply, dict(call.trailing_metadata())) == ("hello", dict(metadata)), call
large = "x" * 3_000_000
assert say(large) == large and say(large, compression=grpc.Compression.Gzip) == large
futures = [say.future(str(number)) for number in range(300)]
assert [int(future.result()) for future in futures] == list(range(300))
assert list(method(channel.unary_stream, "Split")("a b c")) == ["a", "b", "c"]
assert method(channel.stream_unary, "Join")(iter("abc")) == "a b c"
assert 400 < float(method(channel.unary_unary, "TimeLeft")("", timeout=600)) < 610

health = health_pb2_grpc.HealthStub(channel)
for reply in health.Check(health_pb2.HealthCheckRequest()), next(health.Watch(health_pb2.HealthCheckRequest())):
    assert reply.status == health_pb2.HealthCheckResponse.SERVING

fails(lambda: method(channel.unary_unary, "Fail")("100% nö"), StatusCode.INVALID_ARGUMENT, "100% nö")
fails(lambda: method(channel.unary_unary, "Missing")(""), StatusCode.UNIMPLEMENTED)
fails(lambda: method(channel.unary_unary, "Denied")(large), StatusCode.PERMISSION_DENIED, "DENIED: ")
fails(lambda: method(anonymous.unary_unary, "Say")(""), StatusCode.UNAUTHENTICATED, "UNAUTHENTICATED: ")
fails(lambda: list(method(channel.unary_stream, "Watch")("", timeout=0.3)), StatusCode.DEADLINE_EXCEEDED)

requests = queue.SimpleQueue()
replies = method(channel.stream_stream, "Chat")(iter(requests.get, None))
for word in "one", "two":
    requests.put(word)
    assert next(replies) == word
print("log me out", flush=True)
fails(lambda: next(replies), StatusCode.UNAUTHENTICATED, "SESSION_REVOKED: ")
