"""Django settings, taken from the environment."""

import os

SECRET_KEY = os.environ["SECRET_KEY"]
DEBUG = False

# No wildcard and no IP address: health checks send this name (--check-host).
ALLOWED_HOSTS = os.environ["ALLOWED_HOSTS"].split(",")

# The proxy replaces this header if an untrusted client sends it.
SECURE_PROXY_SSL_HEADER = ("HTTP_X_FORWARDED_PROTO", "https")

ROOT_URLCONF = "shop.urls"
MIDDLEWARE = [
    "django.middleware.security.SecurityMiddleware",
    "django.middleware.common.CommonMiddleware",
]

# Without DEBUG, Django logs nothing to the console by default.
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"console": {"class": "logging.StreamHandler"}},
    "root": {"handlers": ["console"], "level": "INFO"},
}
