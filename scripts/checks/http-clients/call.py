"""Calls an application through stubs that grpcio-tools generates. The arguments are an address and a token."""

import json
import sys

import grpc
from tsoracle.app.v1 import app_pb2, app_pb2_grpc

address, token = sys.argv[1:]
service = app_pb2_grpc.ApplicationServiceStub(grpc.insecure_channel(address))


def call(name, value, token=token):
    request = app_pb2.CallRequest(machine="ledger", name=name, input=json.dumps(value))
    response = service.Call(request, metadata=[("authorization", f"Bearer {token}")], timeout=30)
    return json.loads(response.result)


def fail(*args):
    """Returns the status, the error code and the refusal of a call that must fail."""
    try:
        raise AssertionError(call(*args))
    except grpc.RpcError as error:
        trailers = dict(error.trailing_metadata())
        refusal = json.loads(trailers.get("tsoracle-refusal-bin", "null"))
        return error.code().name, trailers.get("tsoracle-code"), refusal


def expect(actual, expected):
    assert actual == expected, actual


order = "python é 🧾"
cents = {"$bigint": "9007199254740993"}
invoice = {"order": order, "cents": cents, "user": "client"}
expect(call("issue", {"order": order, "cents": cents}), invoice)
expect(call("find", order), invoice)
expect(call("find", "unknown"), None)
large = "é" * 100_000
expect(call("issue", {"order": "large", "cents": cents, "note": large})["note"], large)

expect(
    fail("issue", {"order": order, "cents": cents}),
    ("FAILED_PRECONDITION", "TSO_COMMAND_REFUSED", {"code": "issued", "data": invoice}),
)
expect(fail("issue", {"order": 1}), ("INVALID_ARGUMENT", "TSO_INVALID_ARGUMENT", None))
expect(fail("hidden", None), ("INVALID_ARGUMENT", "TSO_INVALID_ARGUMENT", None))
expect(fail("find", order, "tso_wrong"), ("UNAUTHENTICATED", "TSO_UNAUTHENTICATED", None))
