#!/usr/bin/python3
"""A gRPC server whose method Remind sets an alarm.

With an address as its argument, it calls that method for the key "a".
"""
import os
import sys
from concurrent.futures import ThreadPoolExecutor

import grpc

from storage import count


def counts(name, **more):
    def method(_, context):
        storage = dict(context.invocation_metadata())["paceline-shard-state"]
        if count(storage, name, **more) != 200:
            context.abort(grpc.StatusCode.INTERNAL, "the storage has failed")
        return b""
    return grpc.unary_unary_rpc_method_handler(method)


if len(sys.argv) > 1:
    channel = grpc.insecure_channel(sys.argv[1], [("grpc.enable_http_proxy", 0)])
    channel.unary_unary("/shop.Cart/Remind")(b"", metadata=[("key", "a")], timeout=60)
else:
    methods = {"Remind": counts("requests", alarm=0), "Alarm": counts("alarms")}
    service = grpc.method_handlers_generic_handler("shop.Cart", methods)
    server = grpc.server(ThreadPoolExecutor(4), handlers=[service])
    server.add_insecure_port(f"{os.environ['PACELINE_ADDRESS']}:{os.environ['PORT']}")
    server.start()
    server.wait_for_termination()
