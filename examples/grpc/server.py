"""A gRPC server with all four kinds of calls; see docs/recipes.md."""

import logging
import os
import signal
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import grpc
import health_pb2_grpc
import shop_pb2_grpc
from grpc import ServicerContext
from health_pb2 import HealthCheckRequest, HealthCheckResponse
from shop_pb2 import Reply, Request

INSTANCE = os.environ["PACELINE_INSTANCE"]
STOP_SECONDS = 8  # below the template's stop timeout


def log_call(method: str, context: ServicerContext) -> None:
    """Log the client's request ID before the work begins."""
    metadata = dict(context.invocation_metadata())
    logging.info("%s id=%s", method, metadata.get("x-request-id", "-"))


class Shop(shop_pb2_grpc.ShopServicer):
    """The service of shop.proto."""

    def Order(self, request: Request, context: ServicerContext) -> Reply:
        log_call("Order", context)
        if not request.data:
            context.abort(grpc.StatusCode.INVALID_ARGUMENT, "the order is empty")
        return Reply(instance=INSTANCE, data=request.data)

    def Report(self, request: Request, context: ServicerContext) -> Reply:
        log_call("Report", context)
        subprocess.run(["sleep", "2"], check=True)  # stands for a PDF converter
        return Reply(instance=INSTANCE)

    def Upload(self, requests: Iterator[Request], context: ServicerContext) -> Reply:
        log_call("Upload", context)
        size = sum(len(request.data) for request in requests)
        return Reply(instance=INSTANCE, size=size)

    def Download(self, request: Request, context: ServicerContext) -> Iterator[Reply]:
        log_call("Download", context)
        for byte in request.data:
            yield Reply(instance=INSTANCE, data=bytes([byte]))

    def Chat(self, requests: Iterator[Request], context: ServicerContext) -> Iterator[Reply]:
        log_call("Chat", context)
        for request in requests:
            yield Reply(instance=INSTANCE, data=request.data)


class Health(health_pb2_grpc.HealthServicer):
    """The service of health.proto."""

    def Check(self, request: HealthCheckRequest, context: ServicerContext) -> HealthCheckResponse:
        return HealthCheckResponse(status=HealthCheckResponse.SERVING)


def main() -> None:
    logging.basicConfig(level=logging.INFO, format="%(message)s")

    server = grpc.server(ThreadPoolExecutor(max_workers=32))
    shop_pb2_grpc.add_ShopServicer_to_server(Shop(), server)
    health_pb2_grpc.add_HealthServicer_to_server(Health(), server)

    host, port = os.environ["PACELINE_ADDRESS"], os.environ["PORT"]
    server.add_insecure_port(f"[{host}]:{port}" if ":" in host else f"{host}:{port}")

    signal.signal(signal.SIGTERM, lambda *_: server.stop(STOP_SECONDS))
    server.start()
    server.wait_for_termination()


if __name__ == "__main__":
    main()
