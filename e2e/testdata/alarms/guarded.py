#!/usr/bin/python3
"""Django with its usual guards. Its alarms arrive at /alarm/, and GET /k/KEY sets one."""
import os
from wsgiref.simple_server import make_server

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path
from django.views.decorators.csrf import csrf_exempt

from storage import count

settings.configure(
    ROOT_URLCONF=__name__, SECRET_KEY="not secret", ALLOWED_HOSTS=["shop.test"],
    SECURE_SSL_REDIRECT=True, SECURE_PROXY_SSL_HEADER=("HTTP_X_FORWARDED_PROTO", "https"),
    MIDDLEWARE=[
        "django.middleware.security.SecurityMiddleware",
        "django.middleware.common.CommonMiddleware",
        "django.middleware.csrf.CsrfViewMiddleware",
    ])


def remind(request, key):
    storage = request.headers["Paceline-Shard-State"]
    return HttpResponse(status=count(storage, "requests", alarm=0))


@csrf_exempt
def alarm(request):
    if "Paceline-Shard-Alarm" not in request.headers:
        return HttpResponse(status=404)
    return HttpResponse(status=count(request.headers["Paceline-Shard-State"], "alarms"))


urlpatterns = [path("k/<key>", remind), path("alarm/", alarm)]
host, port = os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"])
make_server(host, port, get_wsgi_application()).serve_forever()
