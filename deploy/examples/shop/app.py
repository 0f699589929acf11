"""A small shop: POST /orders adds an order, and GET /orders lists them."""

import functools
import http.server
import os
import subprocess

DATABASE = "dbname=shop user=shop connect_timeout=2 target_session_attrs=read-write"
TABLE = "CREATE TABLE IF NOT EXISTS orders (id serial PRIMARY KEY, item text NOT NULL);"


def query(sql, **variables):
    command = ["psql", "-XAtq", "-v", "ON_ERROR_STOP=1", DATABASE]
    for name, value in variables.items():
        command += ["-v", f"{name}={value}"]
    done = subprocess.run(command, input=sql, capture_output=True, text=True, timeout=10)
    if done.returncode != 0:
        raise RuntimeError(done.stderr.strip())
    return done.stdout


@functools.cache
def create_table():
    """Runs once, unless it fails."""
    query(TABLE)


class Shop(http.server.BaseHTTPRequestHandler):
    def answer(self, status, text):
        body = text.encode()
        self.send_response(status)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def work(self, sql, **variables):
        try:
            create_table()
            self.answer(200, query(sql, **variables))
        except (RuntimeError, subprocess.TimeoutExpired) as error:
            self.answer(503, f"{error}\n")

    def do_GET(self):
        if self.path == "/health":
            self.answer(200, "ok\n")
        else:
            self.work("SELECT item FROM orders ORDER BY id;")

    def do_POST(self):
        item = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        self.work("INSERT INTO orders (item) VALUES (:'item');", item=item)

    def log_message(self, *_):
        pass


port = int(os.environ["HOLDFAST_PORT_HTTP"])
http.server.ThreadingHTTPServer(("", port), Shop).serve_forever()
