# Each fault begins in minute 5. Nothing may be pending before it, and exactly the listed alerts fire after it.
rule_files: [alerts.yml]
tests:
  - name: a liar
    interval: 1m
    input_series:
      - {series: 'up{job="tagma",instance="a"}', values: '1+0x30'}
      - {series: 'tagma_peer_accused{job="tagma",instance="a",group="0",peer="2"}', values: '0+0x4 1+0x25'}
      - {series: 'tagma_peer_accused{job="tagma",instance="a",group="0",peer="1"}', values: '0+0x30'}
      - {series: 'tagma_gateway_lying_replicas{job="tagma",instance="gateway"}', values: '0+0x4 1+0x25'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 4m, exp_samples: []}
      - expr: sum by (alertname, instance, group, peer) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="TagmaReplicaLying",group="0",peer="2"}', value: 1}
          - {labels: '{alertname="TagmaGatewayContradicted",instance="gateway"}', value: 1}
  - name: a convicted node loses its replicas in one cluster and keeps them in another; a third has no convictions
    interval: 1m
    input_series:
      - {series: 'up{job="tagma-shop",instance="a"}', values: '1+0x30'}
      - {series: 'tagma_convicted_nodes{job="tagma-shop",instance="a"}', values: '0+0x4 1+0x25'}
      - {series: 'tagma_convicted_replicas{job="tagma-shop",instance="a"}', values: '0+0x4 3+0x9 2+0x9 1+0x5'}
      - {series: 'tagma_convicted_nodes{job="tagma-bank",instance="b"}', values: '0+0x4 1+0x25'}
      - {series: 'tagma_convicted_replicas{job="tagma-bank",instance="b"}', values: '0+0x4 3+0x25'}
      - {series: 'tagma_convicted_nodes{job="tagma-old",instance="c"}', values: '0+0x30'}
      - {series: 'tagma_accused_nodes{job="tagma-old",instance="c"}', values: '0+0x4 1+0x25'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 4m, exp_samples: []}
      - expr: sum by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="TagmaLiarNeedsOperator",job="tagma-shop"}', value: 1}
          - {labels: '{alertname="TagmaLiarNeedsOperator",job="tagma-bank"}', value: 1}
          - {labels: '{alertname="TagmaLiarNeedsOperator",job="tagma-old"}', value: 1}
          - {labels: '{alertname="TagmaLiarKeepsReplicas",job="tagma-bank"}', value: 1}
  - name: the states of one group differ, and a liar claims that of another
    interval: 1m
    input_series:
      - {series: 'up{job="tagma",instance="a"}', values: '1+0x30'}
      - {series: 'tagma_states_differ{job="tagma",instance="a",group="0"}', values: '0+0x4 1+0x25'}
      - {series: 'tagma_states_differ{job="tagma",instance="b",group="0"}', values: '0+0x4 1+0x25'}
      - {series: 'tagma_states_differ{job="tagma",instance="c",group="0"}', values: '0+0x4 1+0x25'}
      - {series: 'tagma_states_differ{job="tagma",instance="d",group="0"}', values: '0+0x30'}
      - {series: 'tagma_states_differ{job="tagma",instance="a",group="1"}', values: '0+0x30'}
      - {series: 'tagma_states_differ{job="tagma",instance="b",group="1"}', values: '0+0x30'}
      - {series: 'tagma_states_differ{job="tagma",instance="c",group="1"}', values: '0+0x30'}
      - {series: 'tagma_states_differ{job="tagma",instance="d",group="1"}', values: '0+0x4 1+0x25'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 4m, exp_samples: []}
      - expr: sum by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="TagmaStatesDiffer",group="0"}', value: 1}
  - name: a lost node leaves the quorum intact
    interval: 1m
    input_series:
      - {series: 'up{job="tagma",instance="a"}', values: '1+0x30'}
      - {series: 'up{job="tagma",instance="b"}', values: '1+0x4 0+0x25'}
      - {series: 'tagma_peer_connected{job="tagma",instance="a",peer="1"}', values: '1+0x4 0+0x25'}
      - {series: 'tagma_group_reachable_replicas{job="tagma",instance="a",group="0"}', values: '4+0x4 3+0x25'}
      - {series: 'tagma_group_quorum{job="tagma",instance="a",group="0"}', values: '3+0x30'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 4m, exp_samples: []}
      - expr: sum by (alertname, instance, group, peer) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="TagmaNodeDown",instance="b"}', value: 1}
          - {labels: '{alertname="TagmaPeerUnreachable",peer="1"}', value: 1}
  - name: one link is cut
    interval: 1m
    input_series:
      - {series: 'up{job="tagma",instance="a"}', values: '1+0x30'}
      - {series: 'tagma_peer_connected{job="tagma",instance="a",peer="2"}', values: '1+0x30'}
      - {series: 'tagma_peer_connected{job="tagma",instance="b",peer="2"}', values: '1+0x4 0+0x25'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 4m, exp_samples: []}
      - expr: sum by (alertname, instance, group, peer) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="TagmaLinkMissing",instance="b",peer="2"}', value: 1}
  - name: a lost quorum in one of two groups
    interval: 1m
    input_series:
      - {series: 'up{job="tagma",instance="a"}', values: '1+0x30'}
      - {series: 'tagma_group_reachable_replicas{job="tagma",instance="a",group="0"}', values: '4+0x4 2+0x25'}
      - {series: 'tagma_group_quorum{job="tagma",instance="a",group="0"}', values: '3+0x30'}
      - {series: 'tagma_group_reachable_replicas{job="tagma",instance="a",group="1"}', values: '4+0x4 3+0x25'}
      - {series: 'tagma_group_quorum{job="tagma",instance="a",group="1"}', values: '3+0x30'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 4m, exp_samples: []}
      - expr: sum by (alertname, instance, group, peer) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="TagmaQuorumLost",group="0"}', value: 1}
  - name: a zone is cut off, and its own node blames another
    interval: 1m
    input_series:
      - {series: 'up{job="tagma",instance="a"}', values: '1+0x30'}
      - {series: 'tagma_zone_nodes{job="tagma",instance="a",zone="x"}', values: '2+0x30'}
      - {series: 'tagma_zone_nodes_down{job="tagma",instance="a",zone="x"}', values: '0+0x4 0+0x25'}
      - {series: 'tagma_zone_outage_stops_groups{job="tagma",instance="a",zone="x"}', values: '0+0x4 1+0x25'}
      - {series: 'tagma_zone_nodes{job="tagma",instance="a",zone="y"}', values: '2+0x30'}
      - {series: 'tagma_zone_nodes_down{job="tagma",instance="a",zone="y"}', values: '0+0x4 0+0x25'}
      - {series: 'tagma_zone_outage_stops_groups{job="tagma",instance="a",zone="y"}', values: '0+0x4 1+0x25'}
      - {series: 'tagma_zone_nodes{job="tagma",instance="a",zone="z"}', values: '2+0x30'}
      - {series: 'tagma_zone_nodes_down{job="tagma",instance="a",zone="z"}', values: '0+0x4 2+0x25'}
      - {series: 'tagma_zone_outage_stops_groups{job="tagma",instance="a",zone="z"}', values: '0+0x4 0+0x25'}
      - {series: 'tagma_zone_nodes{job="tagma",instance="b",zone="x"}', values: '2+0x30'}
      - {series: 'tagma_zone_nodes_down{job="tagma",instance="b",zone="x"}', values: '0+0x4 0+0x25'}
      - {series: 'tagma_zone_outage_stops_groups{job="tagma",instance="b",zone="x"}', values: '0+0x4 1+0x25'}
      - {series: 'tagma_zone_nodes{job="tagma",instance="c",zone="x"}', values: '2+0x30'}
      - {series: 'tagma_zone_nodes_down{job="tagma",instance="c",zone="x"}', values: '0+0x4 2+0x25'}
      - {series: 'tagma_zone_outage_stops_groups{job="tagma",instance="c",zone="x"}', values: '0+0x4 0+0x25'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 4m, exp_samples: []}
      - expr: sum by (alertname, zone) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="TagmaZoneDown",zone="z"}', value: 1}
          - {labels: '{alertname="TagmaNoZoneToSpare"}', value: 1}
  - name: a node is evicted, and every zone may still go
    interval: 1m
    input_series:
      - {series: 'up{job="tagma",instance="a"}', values: '1+0x30'}
      - {series: 'tagma_zone_nodes{job="tagma",instance="a",zone="x"}', values: '3+0x30'}
      - {series: 'tagma_zone_nodes_down{job="tagma",instance="a",zone="x"}', values: '0+0x4 1+0x25'}
      - {series: 'tagma_zone_outage_stops_groups{job="tagma",instance="a",zone="x"}', values: '0+0x4 0+0x25'}
      - {series: 'tagma_zone_nodes{job="tagma",instance="a",zone="y"}', values: '3+0x30'}
      - {series: 'tagma_zone_nodes_down{job="tagma",instance="a",zone="y"}', values: '0+0x4 0+0x25'}
      - {series: 'tagma_zone_outage_stops_groups{job="tagma",instance="a",zone="y"}', values: '0+0x4 0+0x25'}
      - {series: 'tagma_zone_nodes{job="tagma",instance="a",zone="z"}', values: '3+0x30'}
      - {series: 'tagma_zone_nodes_down{job="tagma",instance="a",zone="z"}', values: '0+0x4 0+0x25'}
      - {series: 'tagma_zone_outage_stops_groups{job="tagma",instance="a",zone="z"}', values: '0+0x4 0+0x25'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 4m, exp_samples: []}
      - expr: sum by (alertname, zone) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: []
  - name: all nodes lost
    interval: 1m
    input_series:
      - {series: 'up{job="tagma",instance="a"}', values: '1+0x4 0+0x25'}
      - {series: 'up{job="tagma-gateway",instance="gateway"}', values: '1+0x4 0+0x25'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 4m, exp_samples: []}
      - expr: sum by (alertname, instance, group, peer) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="TagmaNodeDown",instance="a"}', value: 1}
          - {labels: '{alertname="TagmaClusterDown"}', value: 1}
  - name: the label gives the role, whatever the job is called
    interval: 1m
    input_series:
      - {series: 'up{job="api-gateway",instance="a",tagma_role="node"}', values: '1+0x4 0+0x25'}
      - {series: 'up{job="etcd",instance="b",tagma_role="node"}', values: '1+0x4 0+0x25'}
      - {series: 'up{job="etcd",instance="c",tagma_role="gateway"}', values: '1+0x30'}
      - {series: 'up{job="tagma-front",instance="d",tagma_role="gateway"}', values: '1+0x4 0+0x25'}
      - {series: 'up{job="shop",instance="e",tagma_role="node"}', values: '1+0x4 stale'}
      - {series: 'up{job="shop",instance="f",tagma_role="gateway"}', values: '1+0x30'}
      - {series: 'up{job="printer",instance="g"}', values: '1+0x4 0+0x25'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 4m, exp_samples: []}
      - expr: sum by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="TagmaNodeDown",job="api-gateway"}', value: 1}
          - {labels: '{alertname="TagmaClusterDown",job="api-gateway"}', value: 1}
          - {labels: '{alertname="TagmaNodeDown",job="etcd"}', value: 1}
          - {labels: '{alertname="TagmaClusterDown",job="etcd"}', value: 1}
          - {labels: '{alertname="TagmaTargetsMissing",job="shop"}', value: 1}
  - name: the chart of v0.5 sets no role, and its namespace has "gateway" in its name
    interval: 1m
    input_series:
      - {series: 'up{job="api-gateway/shop/tagma",instance="a"}', values: '1+0x4 0+0x25'}
      - {series: 'up{job="api-gateway/shop/tagma-gateway",instance="b"}', values: '1+0x4 0+0x25'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 4m, exp_samples: []}
      - expr: sum by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="TagmaNodeDown",job="api-gateway/shop/tagma"}', value: 1}
          - {labels: '{alertname="TagmaClusterDown",job="api-gateway/shop/tagma"}', value: 1}
  - name: a target gets its role while it runs
    interval: 1m
    input_series:
      - {series: 'up{job="tagma",instance="a"}', values: '1+0x4 stale'}
      - {series: 'up{job="tagma",instance="a",tagma_role="node"}', values: '_x5 1+0x25'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS[25m])', eval_time: 25m, exp_samples: []}
  - name: a full disk
    interval: 1m
    input_series:
      - {series: 'up{job="tagma",instance="a"}', values: '1+0x30'}
      - {series: 'tagma_disk_full{job="tagma",instance="a"}', values: '0+0x4 1+0x25'}
      - {series: 'tagma_disk_available_bytes{job="tagma",instance="a"}', values: '50+0x4 3+0x25'}
      - {series: 'tagma_disk_capacity_bytes{job="tagma",instance="a"}', values: '100+0x30'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 4m, exp_samples: []}
      - expr: sum by (alertname, instance, group, peer) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="TagmaDiskFull",instance="a"}', value: 1}
          - {labels: '{alertname="TagmaDiskLow",instance="a"}', value: 1}
  - name: a repaired WAL
    interval: 1m
    input_series:
      - {series: 'up{job="tagma",instance="a"}', values: '1+0x30'}
      - {series: 'tagma_wal_repairs_total{job="tagma",instance="a"}', values: '0+0x4 1+0x25'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 4m, exp_samples: []}
      - expr: sum by (alertname, instance, group, peer) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="TagmaWALRepaired",instance="a"}', value: 1}
  - name: a slow node
    interval: 1m
    input_series:
      - {series: 'up{job="tagma",instance="a"}', values: '1+0x30'}
      - {series: 'tagma_lag_slots{job="tagma",instance="a",group="0"}', values: '0+0x4 2000+0x25'}
      - {series: 'tagma_view{job="tagma",instance="a",group="0"}', values: '0+0x4 1+1x25'}
      - {series: 'tagma_log_sync_seconds_bucket{job="tagma",instance="a",le="0.1"}', values: '0+9x4 36+0x25'}
      - {series: 'tagma_log_sync_seconds_bucket{job="tagma",instance="a",le="1"}', values: '0+9x30'}
      - {series: 'tagma_log_sync_seconds_bucket{job="tagma",instance="a",le="+Inf"}', values: '0+9x30'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 4m, exp_samples: []}
      - expr: sum by (alertname, instance, group, peer) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="TagmaReplicaBehind",group="0",instance="a"}', value: 1}
          - {labels: '{alertname="TagmaSlowDisk",instance="a"}', value: 1}
          - {labels: '{alertname="TagmaFrequentViewChanges",group="0"}', value: 1}
  - name: a saturated link and a full queue, beside a rare large frame and a busy link without delay
    interval: 1m
    input_series:
      - {series: 'up{job="tagma",instance="a"}', values: '1+0x30'}
      - {series: 'tagma_link_busy_seconds_total{job="tagma",instance="a",peer="1",direction="out"}', values: '0+0x4 58+58x25'}
      - {series: 'tagma_link_wait_seconds{job="tagma",instance="a",peer="1",direction="out"}', values: '0+0x4 0.4+0x25'}
      - {series: 'tagma_link_dropped_frames_total{job="tagma",instance="b",peer="1"}', values: '0+0x4 3+3x25'}
      - {series: 'tagma_link_busy_seconds_total{job="tagma",instance="c",peer="1",direction="out"}', values: '0+5x30'}
      - {series: 'tagma_link_wait_seconds{job="tagma",instance="c",peer="1",direction="out"}', values: '0.9+0x30'}
      - {series: 'tagma_link_busy_seconds_total{job="tagma",instance="d",peer="1",direction="out"}', values: '0+58x30'}
      - {series: 'tagma_link_wait_seconds{job="tagma",instance="d",peer="1",direction="out"}', values: '0.002+0x30'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 4m, exp_samples: []}
      - expr: sum by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="TagmaLinkSaturated",instance="a"}', value: 1}
          - {labels: '{alertname="TagmaLinkSaturated",instance="b"}', value: 1}
  - name: the targets of one cluster vanish
    interval: 1m
    input_series:
      - {series: 'up{job="tagma-shop",instance="a"}', values: '1+0x4 stale'}
      - {series: 'up{job="tagma-bank",instance="b"}', values: '1+0x30'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 4m, exp_samples: []}
      - expr: sum by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="TagmaTargetsMissing",job="tagma-shop"}', value: 1}
  - name: only a gateway was ever discovered
    interval: 1m
    input_series:
      - {series: 'up{job="tagma-gateway",instance="gateway"}', values: '1+0x30'}
    promql_expr_test:
      - expr: sum by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="TagmaTargetsMissing"}', value: 1}
  - name: one cluster's backups stop, and one node of another is behind
    interval: 5m
    input_series:
      - {series: 'tagma_last_backup_timestamp_seconds{job="tagma-shop",instance="a"}', values: '60+0x340'}
      - {series: 'tagma_last_backup_timestamp_seconds{job="tagma-bank",instance="b"}', values: '0+300x340'}
      - {series: 'tagma_last_backup_timestamp_seconds{job="tagma-bank",instance="c"}', values: '0+0x340'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="TagmaBackupOld"}', eval_time: 25h, exp_samples: []}
      - expr: sum by (alertname, job) (ALERTS{alertname="TagmaBackupOld",alertstate="firing"})
        eval_time: 28h
        exp_samples:
          - {labels: '{alertname="TagmaBackupOld",job="tagma-shop"}', value: 1}
  - name: one cluster's series is damaged and repaired, and one node of another is behind
    interval: 1m
    input_series:
      - {series: 'tagma_backup_damaged_files{job="tagma-shop",instance="a"}', values: '0 1+0x9 0+0x5'}
      - {series: 'tagma_backup_damaged_files{job="tagma-shop",instance="b"}', values: '0 1+0x9 0+0x5'}
      - {series: 'tagma_backup_damaged_files{job="tagma-shop",instance="c"}', values: '0+0x16'}
      - {series: 'tagma_backup_damaged_files{job="tagma-bank",instance="d"}', values: '1+0x16'}
      - {series: 'tagma_backup_damaged_files{job="tagma-bank",instance="e"}', values: '0+0x16'}
      - {series: 'tagma_backup_damaged_files{job="tagma-bank",instance="f"}', values: '0+0x16'}
    promql_expr_test:
      - expr: sum by (alertname, job) (ALERTS{alertname="TagmaBackupDamaged",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="TagmaBackupDamaged",job="tagma-shop"}', value: 1}
      - {expr: 'ALERTS{alertname="TagmaBackupDamaged"}', eval_time: 13m, exp_samples: []}
  - name: a lock stays in one group, and one replica of another is behind
    interval: 1m
    input_series:
      - {series: 'tagma_oldest_lock_seconds{job="tagma",group="0",instance="a"}', values: '0+60x5'}
      - {series: 'tagma_oldest_lock_seconds{job="tagma",group="0",instance="b"}', values: '0+60x5'}
      - {series: 'tagma_oldest_lock_seconds{job="tagma",group="0",instance="c"}', values: '0+0x5'}
      - {series: 'tagma_oldest_lock_seconds{job="tagma",group="1",instance="a"}', values: '0+60x5'}
      - {series: 'tagma_oldest_lock_seconds{job="tagma",group="1",instance="b"}', values: '0+0x5'}
      - {series: 'tagma_oldest_lock_seconds{job="tagma",group="1",instance="c"}', values: '0+0x5'}
    promql_expr_test:
      - expr: sum by (alertname, group) (ALERTS{alertname="TagmaLockOld",alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="TagmaLockOld",group="0"}', value: 1}
  - name: one audit log is blocked, and another has overflowed
    interval: 1m
    input_series:
      - {series: 'tagma_audit_blocked{job="tagma",instance="a"}', values: '0+0x4 1+0x5'}
      - {series: 'tagma_audit_dropped_total{job="tagma",instance="b"}', values: '0+0x4 9+0x5'}
      - {series: 'tagma_audit_dropped_total{job="tagma",instance="c"}', values: '9+0x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="TagmaAuditLogLosing"}', eval_time: 4m, exp_samples: []}
      - expr: sum by (instance) (ALERTS{alertname="TagmaAuditLogLosing",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{instance="a"}', value: 1}
          - {labels: '{instance="b"}', value: 1}
  - name: nodes refuse, displace and delay clients, and one only has a burst of new ones
    interval: 1m
    input_series:
      - {series: 'tagma_connections_refused_total{job="tagma",instance="a",reason="at-capacity"}', values: '0+9x15'}
      - {series: 'tagma_connections_displaced_total{job="tagma",instance="b"}', values: '0+0x10 1+0x4'}
      - {series: 'tagma_connections_refused_total{job="tagma",instance="c",reason="handshake-rate"}', values: '0+9x15'}
      - {series: 'tagma_client_limit_reached_total{job="tagma",instance="d",limit="sessions"}', values: '0+9x15'}
      - {series: 'tagma_connections_waiting{job="tagma",instance="e"}', values: '9+0x15'}
      - {series: 'tagma_connections_refused_total{job="tagma",instance="f",reason="handshake-rate"}', values: '0+0x9 500+0x5'}
      - {series: 'tagma_connections_refused_total{job="tagma",instance="g",reason="overloaded"}', values: '0+9x15'}
      - {series: 'tagma_client_limit_reached_total{job="tagma",instance="h",limit="write_rate"}', values: '0+6000x15'}
      - {series: 'tagma_client_limit_reached_total{job="tagma",instance="i",limit="write_rate"}', values: '0+600x15'}
    promql_expr_test:
      - expr: sum by (alertname, instance) (ALERTS{alertname="TagmaWritesThrottled",alertstate="firing"})
        eval_time: 14m
        exp_samples:
          - {labels: '{alertname="TagmaWritesThrottled",instance="h"}', value: 1}
      - expr: sum by (alertname, instance) (ALERTS{alertname=~"TagmaClients.*",alertstate="firing"})
        eval_time: 14m
        exp_samples:
          - {labels: '{alertname="TagmaClientsRefused",instance="a"}', value: 1}
          - {labels: '{alertname="TagmaClientsRefused",instance="b"}', value: 1}
          - {labels: '{alertname="TagmaClientsWaiting",instance="c"}', value: 1}
          - {labels: '{alertname="TagmaClientsWaiting",instance="d"}', value: 1}
          - {labels: '{alertname="TagmaClientsWaiting",instance="e"}', value: 1}
          - {labels: '{alertname="TagmaClientsWaiting",instance="g"}', value: 1}
