groups:
  - name: tagma
    rules:
      # The series "up" of the nodes, whose targets have the label tagma_role="node". The other two parts are for
      # targets without that label: the jobs that v0.5 and earlier asked for, and those of its Helm chart.
      - record: tagma:node_up
        expr: >-
          up{tagma_role="node"}
          or up{tagma_role="",job=~".*tagma.*",job!~".*gateway.*"}
          or up{tagma_role="",job=~".+/.+/tagma"}
      - alert: TagmaReplicaLying
        expr: max by (job, group, peer) (tagma_peer_accused) == 1
        labels: {severity: critical}
        annotations:
          summary: A replica holds evidence that node {{ $labels.peer }} lied in group {{ $labels.group }}.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmareplicalying
      - alert: TagmaLiarNeedsOperator
        expr: max by (job) (tagma_convicted_nodes) > 0 or max by (job) (tagma_accused_nodes) > 0
        labels: {severity: critical}
        annotations:
          summary: A node has lied, and no operator has removed, replaced or pardoned it yet.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmaliarneedsoperator
      - alert: TagmaLiarKeepsReplicas
        expr: max by (job) (tagma_convicted_replicas > 0 and tagma_convicted_replicas >= max_over_time(tagma_convicted_replicas[15m]))
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: Convicted nodes still hold {{ $value }} replicas, and the cluster does not take them.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmaliarkeepsreplicas
      - alert: TagmaGatewayContradicted
        expr: tagma_gateway_lying_replicas > 0
        labels: {severity: critical}
        annotations:
          summary: Gateway {{ $labels.instance }} outvoted a wrong answer.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmagatewaycontradicted
      - alert: TagmaNodeDown
        expr: tagma:node_up == 0 or tagma_responsive == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} is down or does not respond.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmanodedown
      - alert: TagmaPeerUnreachable
        expr: max by (job, peer) (tagma_peer_connected) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: No scraped node can reach node {{ $labels.peer }}.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmapeerunreachable
      - alert: TagmaLinkMissing
        expr: tagma_peer_connected == 0 and on (job, peer) max by (job, peer) (tagma_peer_connected) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} cannot connect to node {{ $labels.peer }}, which other nodes reach.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmalinkmissing
      # The members of group 0 report on every zone. The median outvotes those that are themselves cut off.
      - alert: TagmaZoneDown
        expr: quantile by (job, zone) (0.5, tagma_zone_nodes_down{zone!=""} / tagma_zone_nodes) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: All nodes of zone {{ $labels.zone }} are down.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmazonedown
      - alert: TagmaNoZoneToSpare
        # No placement survives the loss of one of two zones, so such clusters are left out.
        expr: >-
          max by (job) (quantile by (job, zone) (0.5, tagma_zone_outage_stops_groups)) > 0
          and sum by (job) (quantile by (job, zone) (0.5, tagma_zone_nodes_down)) >= 1
          and count by (job) (group by (job, zone) (tagma_zone_nodes{zone!=""})) > 2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Nodes of {{ $labels.job }} are down, and the outage of a zone would now stop up to {{ $value }} of its groups.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmanozonetospare
      - alert: TagmaQuorumLost
        expr: max by (job, group) (tagma_group_reachable_replicas - tagma_group_quorum) < 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No scraped replica of group {{ $labels.group }} can reach a quorum.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmaquorumlost
      - alert: TagmaStatesDiffer
        expr: count by (job, group) (tagma_states_differ == 1) > count by (job, group) (tagma_states_differ) / 2
        labels: {severity: critical}
        annotations:
          summary: Group {{ $labels.group }} does not serve, because its nodes run different programs or its state machine is not deterministic.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmastatesdiffer
      - alert: TagmaClusterDown
        expr: max by (job) (tagma:node_up) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No node of {{ $labels.job }} can be scraped.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmaclusterdown
      - alert: TagmaTargetsMissing
        # Service discovery drops the series "up" with its target. The first part names
        # a cluster that has vanished while others remain.
        expr: >-
          (group by (job) (max_over_time(tagma:node_up[1d])) unless group by (job) (tagma:node_up))
          or on () absent(tagma:node_up)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus has no targets for {{ or $labels.job "any Tagma cluster" }}.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmatargetsmissing
      - alert: TagmaReplicaBehind
        expr: (tagma_ready == 0) or (tagma_lag_slots > 1000)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} is not keeping up with group {{ $labels.group }}.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmareplicabehind
      - alert: TagmaDiskFull
        expr: tagma_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: The disk of node {{ $labels.instance }} is full.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmadiskfull
      - alert: TagmaDiskLow
        expr: tagma_disk_available_bytes / tagma_disk_capacity_bytes < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} has less than 15% of its disk free.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmadisklow
      - alert: TagmaWALRepaired
        expr: tagma_wal_repairs_total > 0
        labels: {severity: warning}
        annotations:
          summary: The disk of node {{ $labels.instance }} has corrupted its WAL.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmawalrepaired
      - alert: TagmaSlowDisk
        expr: histogram_quantile(0.99, rate(tagma_log_sync_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: WAL syncs on node {{ $labels.instance }} take over 250 ms at the 99th percentile.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmaslowdisk
      - alert: TagmaWritesThrottled
        expr: group by (job, instance) (rate(tagma_client_limit_reached_total{limit="write_rate"}[5m]) > 25)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The store of node {{ $labels.instance }} has slowed down writers for over a quarter of the time.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmawritesthrottled
      - alert: TagmaLinkSaturated
        expr: >-
          group by (job, instance) (
          (rate(tagma_link_busy_seconds_total[5m]) > 0.75 and max_over_time(tagma_link_wait_seconds[5m]) > 0.05)
          or rate(tagma_link_dropped_frames_total[5m]) > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} reports a saturated link.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmalinksaturated
      - alert: TagmaFrequentViewChanges
        expr: max by (job, group) (changes(tagma_view[15m])) > 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Group {{ $labels.group }} keeps changing its primary.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmafrequentviewchanges
      - alert: TagmaBackupOld
        expr: time() - max by (job) (tagma_last_backup_timestamp_seconds) > 26 * 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.job }} has no backup of the last 26 hours.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmabackupold
      - alert: TagmaBackupDamaged
        expr: count by (job) (tagma_backup_damaged_files > 0) * 2 > count by (job) (tagma_backup_damaged_files)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Some backups of cluster {{ $labels.job }} cannot be restored.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmabackupdamaged
      - alert: TagmaLockOld
        expr: count by (job, group) (tagma_oldest_lock_seconds > 30) * 2 > count by (job, group) (tagma_oldest_lock_seconds)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A transaction keeps keys of group {{ $labels.group }} locked.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmalockold
      - alert: TagmaAuditLogLosing
        expr: tagma_audit_blocked == 1 or increase(tagma_audit_dropped_total[15m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} cannot write its audit log, or has dropped lines.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmaauditloglosing
      - alert: TagmaClientsRefused
        expr: >-
          group by (job, instance) (
          increase(tagma_connections_refused_total{reason="at-capacity"}[5m]) > 0
          or increase(tagma_connections_displaced_total[5m]) > 0)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} is full, and refuses or cuts off clients.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmaclientsrefused
      - alert: TagmaClientsWaiting
        expr: >-
          group by (job, instance) (
          tagma_connections_waiting > 0
          or increase(tagma_connections_refused_total{reason=~"handshake-rate|overloaded"}[2m]) > 0
          or increase(tagma_client_limit_reached_total{limit!="write_rate"}[2m]) > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} keeps making clients wait.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmaclientswaiting
