"""Serves S3 by HTTPS. The arguments are the address, the port, the certificate and its key."""

import contextlib
import sys

from moto.server import DomainDispatcherApplication, create_backend_app
from werkzeug.serving import ThreadedWSGIServer


class Server(ThreadedWSGIServer):
    def shutdown_request(self, request):
        # pgBackRest refuses an answer without a length unless TLS announces its end.
        with contextlib.suppress(OSError):
            request.unwrap()
        super().shutdown_request(request)


address, port, certificate, key = sys.argv[1:]
application = DomainDispatcherApplication(create_backend_app)
Server(address, int(port), application, ssl_context=(certificate, key)).serve_forever()
