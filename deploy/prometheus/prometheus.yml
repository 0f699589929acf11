# How Prometheus finds and scrapes the agents of a cluster (docs/guide/monitoring.md). Copy what you need into your own
# prometheus.yml.
rule_files:
  - holdfast-rules.yml

scrape_configs:
  - job_name: holdfast
    # Each agent lists all others. Name several, so that the list is also updated while a host is down.
    http_sd_configs:
      - url: http://10.0.0.1:7401/v1/targets
      - url: http://10.0.0.2:7401/v1/targets
      - url: http://10.0.0.3:7401/v1/targets
    # Where the agents require HTTPS, write https:// above, and give the cluster's authority (`holdfast ca show`) both to
    # each entry of http_sd_configs and to the job:
    # tls_config:
    #   ca_file: /etc/prometheus/holdfast-ca.pem
