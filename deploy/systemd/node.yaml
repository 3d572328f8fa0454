# The keys are the flags of `tagma start`.
data-dir: /var/lib/tagma/node
# Use ":7401" to let Prometheus scrape from another host.
metrics: 127.0.0.1:7401
log-format: json
memory: 1GiB
# audit-log: /var/log/tagma/audit.log
