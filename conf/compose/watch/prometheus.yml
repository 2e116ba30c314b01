# Prometheus for the three nodes of docker-compose.yaml.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - lethe.rules.yml

scrape_configs:
  - job_name: lethe # used by the alerts
    authorization: {credentials_file: /tmp/lethe.token}
    static_configs:
      - targets: ["http-1:5001", "http-2:5001", "http-3:5001"]
