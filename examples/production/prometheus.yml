# /etc/prometheus/prometheus.yml. Longer intervals delay the alerts.
global:
  evaluation_interval: 15s

rule_files: [alerts.yaml, target-alerts.yaml]

scrape_configs:
  - job_name: celadon
    scrape_interval: 15s
    static_configs: [{targets: ["bridge1:9181", "bridge2:9181"]}]  # the address of admin.probes

alerting:
  alertmanagers:
    - static_configs: [{targets: ["alerts.example.com:9093"]}]
