# A Prometheus configuration for a site that `bessemer init` set up. It works unchanged on any host
# of the site. Elsewhere, copy both files below, and again when the hosts or the authority change.
#
# For a cluster that you configure yourself, list `metrics_listen` of each process as a target, with
# the label `job` set to bessemer-api, bessemer-conductor or bessemer-image-cache.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: bessemer
    scheme: https
    tls_config:
      ca_file: /etc/bessemer/ca.pem
    # The host manager keeps this file current. It sets the label `job` of each target.
    file_sd_configs:
      - files: [/etc/bessemer/prometheus-targets.json]
