# The routers for traefik.yml: /etc/traefik/traefik-routes.yml. Replace 10.0.0.1 to 10.0.0.3 by three hosts of the cluster.

http:
  routers:
    shop:
      entryPoints: [web]
      rule: PathPrefix(`/`)
      middlewares: [retry]
      # The workload `web`, from the list of the agents.
      service: web@http
    agents:
      entryPoints: [agents]
      rule: Path(`/v1/discovery/traefik`)
      middlewares: [retry]
      service: agents

  middlewares:
    retry:
      retry:
        attempts: 4

  services:
    agents:
      loadBalancer:
        healthCheck: { path: /healthz, interval: 1s, timeout: 500ms }
        servers:
          - url: http://10.0.0.1:7401
          - url: http://10.0.0.2:7401
          - url: http://10.0.0.3:7401
