"""A shop whose pages show their session, and whose files have the headers of common servers."""
import collections
import http.server
import json
import os

HOUR = {"Cache-Control": "public, max-age=3600"}
FILES = {
    "app.css": {"Content-Type": "text/css", **HOUR},
    # The default of nginx and Apache.
    "logo.png": {"Content-Type": "image/png", "ETag": '"1"',
                 "Last-Modified": "Mon, 01 Jan 2024 00:00:00 GMT"},
    # The default of Express.
    "app.js": {"Content-Type": "application/javascript", "ETag": '"1"',
               "Cache-Control": "public, max-age=0"},
    "captcha.png": {"Content-Type": "image/png", "Cache-Control": "private"},
    "terms.pdf": {"Content-Type": "application/pdf", **HOUR},
    "de.json": {"Content-Type": "application/json", **HOUR},
    "news.html": {"Content-Type": "text/html", **HOUR},
}
HTML = {"Content-Type": "text/html"}

served: collections.Counter[str] = collections.Counter()


class Shop(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        served[self.path] += 1
        name = self.path.rpartition("/")[2]
        if name in FILES:
            self.respond(200, FILES[name], "0")
        elif name == "favicon.ico":
            self.respond(404, HTML, "not found")
        elif name == "bank":
            self.respond(200, HTML, "<form method=post></form>")
        else:
            page = {"session": self.headers["Paceline-Session"], "served": served}
            self.respond(200, HTML, f"<pre id=shop>{json.dumps(page)}</pre>")

    def do_POST(self) -> None:
        self.respond(303, {"Location": "?paid=" + self.headers["Paceline-Session"]}, "")

    def respond(self, status: int, headers: dict[str, str], body: str) -> None:
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())


address = (os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"]))
http.server.ThreadingHTTPServer(address, Shop).serve_forever()
