# The alerts and the dashboard expect one job for the nodes of each cluster, with
# "tagma" in its name. The job of the gateways must also have "gateway" in its name.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: tagma
    static_configs:
      - targets: ["node-0:7401", "node-1:7401", "node-2:7401", "node-3:7401"]
  - job_name: tagma-gateway
    static_configs:
      - targets: ["gateway:2381"]
