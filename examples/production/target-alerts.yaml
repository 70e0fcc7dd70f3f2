# alerts.yaml recognizes a bridge by its metrics, so it cannot notice a bridge that Prometheus has never reached.
# This rule names the job instead. If you rename the job in prometheus.yml, rename it here too.
groups:
  - name: celadon-targets
    rules:
      - alert: CeladonBridgeNotScraped
        expr: |
          (up{job="celadon"} unless on (job, instance) last_over_time(celadon_bridge_build_info[1d]))
          or absent(up{job="celadon"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus has no metrics of the bridge {{ $labels.instance }} in the job {{ $labels.job }}"
          runbook_url: file:///usr/share/doc/celadon/manual/TROUBLESHOOTING.md#the-bridge-is-down
