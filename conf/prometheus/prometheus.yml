# Example configuration of Prometheus for three nodes of Lethe, with the alerts in lethe.rules.yml.
# Nodes without tokens serve a Prometheus on their own machine.
# If the nodes use tokens (auth.tokens_file), create one with the role `metrics`, and add to the job:
#   authorization: {credentials_file: /etc/prometheus/lethe.token}
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - lethe.rules.yml

scrape_configs:
  - job_name: lethe # used by the alerts
    metrics_path: /metrics
    static_configs:
      - targets:
          - 127.0.0.1:5001
          - 127.0.0.1:5002
          - 127.0.0.1:5003
