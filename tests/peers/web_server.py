"""The workload behind the balancers. It answers with its version and its node.

After SIGTERM it answers 500 for a moment. A balancer would repeat a request that finds the port closed, and so hide
that it has noticed the stop too late.
"""

import http.server
import os
import signal
import socketserver
import sys
import threading
import time

ANSWER = f"{sys.argv[1]} {os.environ['HOLDFAST_NODE']}".encode()
status = 200


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(status)
        self.send_header("Content-Length", str(len(ANSWER)))
        self.end_headers()
        self.wfile.write(ANSWER)

    do_POST = do_GET

    def log_message(self, *_):
        pass


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    request_queue_size = 128

    def shutdown_request(self, request):
        """Closes late, as a busy server does. A balancer that uses the connection again loses that request."""
        time.sleep(0.1)
        super().shutdown_request(request)

    def handle_error(self, request, client_address):
        # Checks of the port reset their connections.
        if not isinstance(sys.exc_info()[1], ConnectionError):
            super().handle_error(request, client_address)


signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
server = Server(("", int(os.environ["HOLDFAST_PORT_HTTP"])), Handler)
threading.Thread(target=server.serve_forever, daemon=True).start()
signal.sigwait([signal.SIGTERM])
status = 500
time.sleep(0.2)
os._exit(0)
