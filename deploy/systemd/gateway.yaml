# The keys are the flags of `tagma gateway`.
dir: /var/lib/tagma-gateway/client
listen: 127.0.0.1:2379
# Use ":2381" to let Prometheus scrape from another host.
metrics: 127.0.0.1:2381
log-format: json
# auto-compaction-retention: 24h
