# Each alert's description says what to do. docs/operating/alerts.md is generated from this file by `make docs`.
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
          description: >-
            The report could itself be false, so confirm it with `tagma status`, which verifies the evidence. If a node
            is `lying`, follow docs/operating/evidence.md.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmareplicalying
      - alert: TagmaLiarNeedsOperator
        expr: max by (job) (tagma_convicted_nodes) > 0 or max by (job) (tagma_accused_nodes) > 0
        labels: {severity: critical}
        annotations:
          summary: A node has lied, and no operator has removed, replaced or pardoned it yet.
          description: >-
            The alert stays after the liar has lost its replicas. `tagma status` verifies the report, names the node and
            prints the next step. See docs/operating/evidence.md#remove-the-liar.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmaliarneedsoperator
      - alert: TagmaLiarKeepsReplicas
        expr: max by (job) (tagma_convicted_replicas > 0 and tagma_convicted_replicas >= max_over_time(tagma_convicted_replicas[15m]))
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: Convicted nodes still hold {{ $value }} replicas, and the cluster does not take them.
          description: >-
            Each of those replicas counts as a fault of its group. `tagma status` says why they stay, which is most
            often that the cluster has no spare node. Add a node, or replace the liar. See
            docs/operating/evidence.md#what-the-cluster-does.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmaliarkeepsreplicas
      - alert: TagmaGatewayContradicted
        expr: tagma_gateway_lying_replicas > 0
        labels: {severity: critical}
        annotations:
          summary: Gateway {{ $labels.instance }} outvoted a wrong answer.
          description: >-
            One replica gave an answer that differed from the one on which enough others agreed. The gateway's clients
            got the right answer.


            Read the gateway's log, which names the node, and run `tagma status`. If that node is `lying`, follow
            docs/operating/evidence.md. The alert ends about a minute after you have replaced the node.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmagatewaycontradicted
      - alert: TagmaNodeDown
        expr: tagma:node_up == 0 or tagma_responsive == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} is down or does not respond.
          description: >-
            The node counts as one of the failures that its groups tolerate, so postpone all maintenance on the others.
            Read its log, remove the cause, and restart it. See
            docs/operating/troubleshoot.md#a-node-stops-or-does-not-start.


            If its host or its disk is lost, follow docs/operating/maintain.md#replace-a-node.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmanodedown
      - alert: TagmaPeerUnreachable
        expr: max by (job, peer) (tagma_peer_connected) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: No scraped node can reach node {{ $labels.peer }}.
          description: >-
            That node may belong to another organisation, so that you get no other alert about it. Look for `cannot
            connect to peer` in the log of one of your nodes, which gives the address and the cause. Repair the network,
            or have the node's owner start it.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmapeerunreachable
      - alert: TagmaLinkMissing
        expr: tagma_peer_connected == 0 and on (job, peer) max by (job, peer) (tagma_peer_connected) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} cannot connect to node {{ $labels.peer }}, which other nodes reach.
          description: >-
            Look for `cannot connect to peer` in the node's log, which gives the address and the cause, and correct the
            firewall, the route or the DNS entry. If `tagma status` reports the link as missing, stop no other node
            until it works. Otherwise the two nodes still talk over the connection that the peer has opened.


            If a firewall silently drops the packets of an open connection, this alert fires only after TCP has given
            up, which can take 15 minutes. `tagma status` notices such a link at once.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmalinkmissing
      # The members of group 0 report on every zone. The median outvotes those that are themselves cut off.
      - alert: TagmaZoneDown
        expr: quantile by (job, zone) (0.5, tagma_zone_nodes_down{zone!=""} / tagma_zone_nodes) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: All nodes of zone {{ $labels.zone }} are down.
          description: >-
            Most members of group 0 report that the zone's nodes are down, or cut off from them. The alert stays after
            those nodes have been evicted. Follow docs/operating/troubleshoot.md#a-zone-is-down.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmazonedown
      - alert: TagmaNoZoneToSpare
        # Like TagmaZoneDown, it needs Prometheus to scrape members of group 0.
        # No placement survives the loss of one of two zones, so such clusters are left out.
        expr: >-
          max by (job) (quantile by (job, zone) (0.5, tagma_zone_outage_stops_groups)) > 0
          and sum by (job) (quantile by (job, zone) (0.5, tagma_zone_nodes_down)) >= 1
          and count by (job) (group by (job, zone) (tagma_zone_nodes{zone!=""})) > 2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Nodes of {{ $labels.job }} are down, and the outage of a zone would now stop up to {{ $value }} of its groups.
          description: >-
            `tagma status` names the nodes and the zones. Start those nodes or add others, and postpone all maintenance
            until then.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmanozonetospare
      - alert: TagmaQuorumLost
        expr: max by (job, group) (tagma_group_reachable_replicas - tagma_group_quorum) < 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No scraped replica of group {{ $labels.group }} can reach a quorum.
          description: >-
            The group's reads and writes fail. Run `tagma status` to see which nodes are missing. Start them, or repair
            the network between them, and the group resumes by itself.


            If the nodes are lost for good, follow docs/operating/disaster-recovery.md.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmaquorumlost
      - alert: TagmaStatesDiffer
        expr: count by (job, group) (tagma_states_differ == 1) > count by (job, group) (tagma_states_differ) / 2
        labels: {severity: critical}
        annotations:
          summary: Group {{ $labels.group }} does not serve, because its nodes run different programs or its state machine is not deterministic.
          description: >-
            Stop any upgrade, restart no node yet, and follow docs/operating/troubleshoot.md#the-replicas-states-differ.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmastatesdiffer
      - alert: TagmaClusterDown
        expr: max by (job) (tagma:node_up) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No node of {{ $labels.job }} can be scraped.
          description: >-
            If `tagma status` succeeds, the cluster works and only the monitoring is broken, so check the nodes'
            `--metrics` flag and the firewall. Otherwise, start the nodes.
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
          description: >-
            No other alert can fire for that cluster. Check the service discovery, and that the nodes' targets have the
            label `tagma_role`. On Kubernetes, check that the Service and its pods exist. See
            docs/operating/monitor.md#prometheus-and-grafana.


            If you have removed a cluster on purpose, silence its alert for a day.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmatargetsmissing
      - alert: TagmaReplicaBehind
        expr: (tagma_ready == 0) or (tagma_lag_slots > 1000)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} is not keeping up with group {{ $labels.group }}.
          description: >-
            The replica is not ready, or is more than 1,000 log positions behind the others. The node's `/readyz` says
            why it is not ready. If it is fetching a large amount of data, as after a replacement, wait. Otherwise,
            check its clock, its disk and its CPU.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmareplicabehind
      - alert: TagmaDiskFull
        expr: tagma_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: The disk of node {{ $labels.instance }} is full.
          description: >-
            The node rejects writes that add data, and will stop when its reserved space runs out. Follow
            docs/operating/troubleshoot.md#a-full-disk.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmadiskfull
      - alert: TagmaDiskLow
        expr: tagma_disk_available_bytes / tagma_disk_capacity_bytes < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} has less than 15% of its disk free.
          description: >-
            The node will reject writes when its disk is nearly full. Enlarge the volume, or follow
            docs/operating/maintain.md#free-space.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmadisklow
      - alert: TagmaWALRepaired
        expr: tagma_wal_repairs_total > 0
        labels: {severity: warning}
        annotations:
          summary: The disk of node {{ $labels.instance }} has corrupted its WAL.
          description: >-
            The node has repaired its write-ahead log, and has lost nothing. Check the disk, and replace it if this
            happens again. The alert stays until the node restarts.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmawalrepaired
      - alert: TagmaSlowDisk
        expr: histogram_quantile(0.99, rate(tagma_log_sync_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: WAL syncs on node {{ $labels.instance }} take over 250 ms at the 99th percentile.
          description: >-
            Every write waits for such syncs of the write-ahead log. Give the node a faster disk, or one that no other
            program uses.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmaslowdisk
      - alert: TagmaWritesThrottled
        expr: group by (job, instance) (rate(tagma_client_limit_reached_total{limit="write_rate"}[5m]) > 25)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The store of node {{ $labels.instance }} has slowed down writers for over a quarter of the time.
          description: >-
            Clients write faster than the node can hash and save their data, which is normal during a bulk load.
            Otherwise, check the node's CPU and disk. If all members of a group report it, give them more of either, or
            add nodes to spread a table further.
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
          description: >-
            The node has waited for the network over 75% of the time while its messages waited over 50 ms, or it has
            dropped messages because its send queues were full. Follow docs/operating/troubleshoot.md#saturated-links.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmalinksaturated
      - alert: TagmaFrequentViewChanges
        expr: max by (job, group) (changes(tagma_view[15m])) > 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Group {{ $labels.group }} keeps changing its primary.
          description: >-
            The primary has changed more than four times in 15 minutes, and requests wait during each change. The label
            `reason` of the metric `tagma_events_total{kind="left"}` gives the cause. Run `tagma doctor`, which checks
            for slow disks, wrong clocks and saturated links.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmafrequentviewchanges
      - alert: TagmaBackupOld
        expr: time() - max by (job) (tagma_last_backup_timestamp_seconds) > 26 * 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.job }} has no backup of the last 26 hours.
          description: >-
            Read the log of the scheduled backup. The usual causes are a full disk, a client key that was revoked, and a
            move of keyspaces that has stalled. See docs/operating/backup.md#schedule-backups.


            Only a backup of the running cluster ends this alert, and not one from a stopped node's directory.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmabackupold
      - alert: TagmaBackupDamaged
        expr: count by (job) (tagma_backup_damaged_files > 0) * 2 > count by (job) (tagma_backup_damaged_files)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Some backups of cluster {{ $labels.job }} cannot be restored.
          description: >-
            The last backup has found missing or corrupt files in its series. It is intact itself, but nothing is
            pruned. Follow docs/operating/backup.md#if-a-series-is-damaged.


            The next backup of that series that finds no damage ends the alert. If you abandon the series instead, the
            first backup after 26 hours ends it.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmabackupdamaged
      - alert: TagmaLockOld
        expr: count by (job, group) (tagma_oldest_lock_seconds > 30) * 2 > count by (job, group) (tagma_oldest_lock_seconds)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A transaction keeps keys of group {{ $labels.group }} locked.
          description: >-
            The lock is over 30 s old, and operations on its keys time out. Follow
            docs/operating/troubleshoot.md#locks-that-do-not-end.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmalockold
      - alert: TagmaAuditLogLosing
        expr: tagma_audit_blocked == 1 or increase(tagma_audit_dropped_total[15m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} cannot write its audit log, or has dropped lines.
          description: >-
            The node's own log gives the cause. Free space on the audit log's disk, or restart the program that reads
            the audit log. Then take the missing lines from the audit logs of the other replicas. See
            docs/reference/audit-log.md#gaps.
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
          description: >-
            The node has no memory or open files left for more connections. Run `tagma doctor` with an operator's
            directory, because a full node may refuse a client's key.


            If `tagma_connections` is much higher than the number of your hosts, look for a program that does not close
            its clients. The node's log names a refused key and its address. Otherwise, size the nodes for your hosts,
            and restart them one at a time. See docs/operating/plan.md#many-clients.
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
          description: >-
            New connections wait or are turned away, or clients keep reaching a limit of the node's replicas. A fleet
            that starts all at once causes that only briefly.


            `tagma doctor` names the limit and its remedy. If the limit is `handshakes`, the node's log gives the
            address of the flood, or of the clients that reconnect in a loop.
          runbook_url: https://github.com/tagma-db/tagma/blob/main/docs/operating/alerts.md#tagmaclientswaiting
