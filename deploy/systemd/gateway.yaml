# The keys are the flags of `tagma gateway`.
dir: /var/lib/tagma-gateway/client
listen: 127.0.0.1:2379
# Use ":2381" to let Prometheus scrape from another host.
metrics: 127.0.0.1:2381
log-format: json
# This needs a key with the admin right.
# auto-compaction-retention: 24h
# DynamoDB's API. Without dynamodb-key, applications use the gateway's own key.
# Altering a table and building an index need a key with the admin right.
# dynamodb-listen: 127.0.0.1:8000
# dynamodb-key: [/var/lib/tagma-gateway/dynamodb/billing]
