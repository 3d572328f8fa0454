# The alerts and the dashboard expect one job for the nodes of each cluster.
# The label tagma_role tells nodes from gateways.
# List each node of a host as a target of its own: tagma-node@7410 has the port 17410.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: tagma
    static_configs:
      - targets: ["node-0:7401", "node-1:7401", "node-2:7401", "node-3:7401"]
        labels: {tagma_role: node}
  - job_name: tagma-gateway
    static_configs:
      - targets: ["gateway:2381"]
        labels: {tagma_role: gateway}
