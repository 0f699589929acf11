# Traefik in front of the workload `web`: /etc/traefik/traefik.yml. traefik-routes.yml belongs to it.
# The agents' files need:
#
#   [listen]
#   http = "0.0.0.0:7401"
#   plain_http = true
#
# On a host of the cluster they don't: write the port 7401 in `endpoint`, and leave out what is called `agents`.

entryPoints:
  web:
    address: ":80"
  # Traefik asks only one URL for its services. So it asks itself, and passes the question to an agent that answers.
  agents:
    address: "127.0.0.1:7402"

providers:
  providersThrottleDuration: 200ms
  file:
    filename: /etc/traefik/traefik-routes.yml
  http:
    endpoint: http://127.0.0.1:7402/v1/discovery/traefik
    pollInterval: 500ms
    pollTimeout: 2s

# If a host is lost, the request goes to another one. On a connection that was kept open it would hang.
serversTransport:
  maxIdleConnsPerHost: -1
  forwardingTimeouts:
    dialTimeout: 500ms
