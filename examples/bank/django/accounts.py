"""The bank as a Django project in one file. All turns arrive at one view."""
import hmac
import json
from os import environ
from typing import Any

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, HttpResponse
from django.urls import path
from django.views.decorators.csrf import csrf_exempt
from django.views.decorators.http import require_POST


def handle(turn: dict[str, Any]) -> dict[str, Any]:
    balance = turn["values"].get("balance", 100)
    order = turn["body"] if isinstance(turn["body"], dict) else {}
    is_payment = type(order.get("amount")) is int and "type" not in order
    if turn["kind"] == "message" and is_payment:  # from another account; no client can send one
        return {"values": {"balance": balance + order["amount"]}}
    if turn["kind"] != "request":  # an unknown message waits for a version that knows it
        return {"status": 400}
    if turn["method"] != "POST":
        return {"body": {"balance": balance}}
    if type(order.get("amount")) is not int or not 0 < order["amount"] <= balance:
        return {"status": 409, "body": "cannot pay that"}
    return {"values": {"balance": balance - order["amount"]},
            "send": [{"to": order.get("to"), "body": {"amount": order["amount"]}}]}


def is_from_node(request: HttpRequest) -> bool:
    """Check the instance's secret. Without one, as in a debugger, refuse only web pages."""
    secret = environ.get("PACELINE_TURN_SECRET")
    if not secret:
        return "Origin" not in request.headers
    given = request.headers.get("Paceline-Shard-Secret", "")
    return hmac.compare_digest(given.encode(), secret.encode())


def turns(request: HttpRequest) -> HttpResponse:
    if not is_from_node(request):
        return HttpResponse(status=403)

    reply = json.dumps(handle(json.loads(request.body)), allow_nan=False).encode()
    return HttpResponse(reply, "application/json", headers={"Content-Length": len(reply)})


urlpatterns = [
    path("", csrf_exempt(require_POST(turns))),  # a turn has a secret, and no CSRF token
    path("healthz", lambda request: HttpResponse()),
]

settings.configure(
    ROOT_URLCONF=__name__,
    MIDDLEWARE=["django.middleware.csrf.CsrfViewMiddleware"],
    DATA_UPLOAD_MAX_MEMORY_SIZE=None,  # a turn with its key's state can exceed Django's 2.5 MB
)
application = get_wsgi_application()
