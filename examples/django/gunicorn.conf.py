"""Settings for gunicorn, which reads this file from its working directory."""

import os

wsgi_app = "shop.wsgi"
bind = f"[{os.environ['PACELINE_ADDRESS']}]:{os.environ['PORT']}"  # IPv6 needs the brackets
workers = int(os.environ.get("WEB_CONCURRENCY", "4"))
preload_app = True
