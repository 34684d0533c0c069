"""The views of the shop."""

import logging
import os
import subprocess

from django.http import HttpRequest, HttpResponse, JsonResponse

logger = logging.getLogger(__name__)


def log_request(request: HttpRequest) -> None:
    """Log the client's request ID before the work begins."""
    request_id = request.headers.get("X-Request-Id", "-")
    logger.info("%s %s id=%s", request.method, request.path, request_id)


def health(request: HttpRequest) -> HttpResponse:
    """Respond to health checks."""
    return HttpResponse("ok\n")


def index(request: HttpRequest) -> HttpResponse:
    """Name the instance that responds."""
    log_request(request)
    return JsonResponse({"instance": os.environ["PACELINE_INSTANCE"]})


def empty_cart(request: HttpRequest) -> HttpResponse:
    """Respond 204 with a body, as many views do. The proxy drops the body."""
    log_request(request)
    return JsonResponse({"items": 0}, status=204)


def upload(request: HttpRequest) -> HttpResponse:
    """Receive a file."""
    log_request(request)
    return JsonResponse({"bytes": len(request.body)})


def report(request: HttpRequest) -> HttpResponse:
    """Wait for a child process, which stands for a PDF converter."""
    log_request(request)
    subprocess.run(["sleep", "2"], check=True)
    return JsonResponse({"report": "done"})
