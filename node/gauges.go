package node

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// nodeSnapshot is what one scrape copies from the loop.
type nodeSnapshot struct {
	walBytes   int64
	walRepairs int
	diskFull   bool
	connected  map[int]bool // by ID of the other nodes
	replicas   []replicaSnapshot
	salvaging  []uint64                // groups
	copies     map[uint64]control.Copy // by group, also of learners
	directory  *directory.Snapshot
	links      *control.Links
	accused    int // nodes

	subscriptions subscriptionTotals
}

// replicaSnapshot is the state of this node's replica in one group.
type replicaSnapshot struct {
	group                   uint64
	report                  *message.Report
	epoch, lag, rows, saved uint64
	protocol, machine       int
	size, quorum, reachable int
	primary                 bool
	move                    control.Progress
	accused                 map[int]bool // by node ID of the members

	groupCounts
	splitting        bool
	statesDiffer     bool
	oldestLockMillis int64
	correctionMillis int64
}

// snapshot needs the loop lock.
func (n *Node) snapshot() nodeSnapshot {
	s := nodeSnapshot{walBytes: n.disk.wal.Size(), walRepairs: n.disk.walRepairs, diskFull: n.disk.full, connected: map[int]bool{}, directory: n.folder.Directory.Snapshot}
	s.subscriptions.Counts = n.closed.subscriptions
	s.salvaging = slices.Clone(n.salvages.pending)
	_, wall := n.readClocks()
	for r := range n.core.Replicas {
		s.replicas = append(s.replicas, n.replica(r.Group).snapshot(wall, r.Correction()))
		s.subscriptions.add(n.replica(r.Group).host.Plane().Subscriptions())
	}
	s.copies = map[uint64]control.Copy{}
	for _, r := range n.replicas {
		s.copies[r.first.Group] = n.core.Copy(r.first.Group)
	}
	s.links, s.accused = n.reportLinks(), n.accusations.count()
	for _, x := range n.peers.current() {
		if x.dialed != nil {
			s.connected[x.id] = !x.down()
		}
	}
	return s
}

func (r *replica) snapshot(wallMillis, correctionMillis int64) replicaSnapshot {
	h := r.host
	s := replicaSnapshot{group: uint64(r.cfg.Group), report: h.Report(), epoch: r.cfg.Epoch, lag: uint64(h.Lag()), rows: h.EstimateRows(),
		protocol: h.Protocol(), machine: h.MachineVersion(), size: len(r.cfg.Members), quorum: r.cfg.Size().Quorum(), accused: map[int]bool{}}
	if state := h.Plane().State(); state != nil {
		s.move = *state.Progress()
		_, _, s.splitting = state.Split()
	}
	r.node.seekReadmission(s.report)
	s.saved = r.store.rows.Applied()
	s.groupCounts = r.node.closed.groups[s.group].plus(h)
	s.oldestLockMillis = h.Plane().OldestLock(wallMillis + correctionMillis)
	s.correctionMillis, s.statesDiffer = correctionMillis, h.Plane().Divergence().NoQuorum
	for seat, x := range r.members {
		s.accused[x.id] = slices.ContainsFunc(s.report.Held, func(e message.EvidenceRef) bool { return e.Culprit == seat })
		if !x.down() {
			s.reachable++
		}
		if x.dialed == nil {
			s.primary = seat == r.cfg.Primary(s.report.View)
		}
	}
	return s
}

// gauges is the Prometheus collector of the values that are read at each scrape.
type gauges struct{ node *Node }

// Describe sends nothing, because the series depend on the node's current groups.
func (gauges) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (g gauges) Collect(out chan<- prometheus.Metric) {
	n, all := g.node, series{out: out}
	n.wake() // an idle node would not notice that its disk has filled up
	if usage, err := n.o.FS.GetDiskUsage(n.o.Dir); err == nil && usage.TotalBytes > 0 {
		all.gauge("tagma_disk_available_bytes", "Free space on the file system of the data directory.", float64(usage.AvailBytes))
		all.gauge("tagma_disk_capacity_bytes", "Size of the file system of the data directory.", float64(usage.TotalBytes))
	}
	collectAudit(all, n.audit)
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	var s nodeSnapshot
	responsive := n.inLoop(ctx, func() { s = n.snapshot() })
	all.flag("tagma_responsive", "Whether the main loop answered this scrape within 3 seconds.", responsive)
	if !responsive {
		return
	}
	all.gauge("tagma_wal_bytes", "Size of the write-ahead log.", float64(s.walBytes))
	all.emit("tagma_wal_repairs_total", "Repairs of corruption in the write-ahead log.", prometheus.CounterValue, float64(s.walRepairs))
	all.gauge("tagma_directory_version", "Version of this node's copy of the cluster directory.", float64(s.directory.Version))
	all.gauge("tagma_last_backup_timestamp_seconds", "Time of the state in the last recorded backup; 0 if there is none.", float64(s.directory.LastBackupTime())/1000)
	all.gauge("tagma_backup_damaged_files", "Missing or corrupt files that backups have found in their series.", float64(s.directory.LastBackup.DamagedFiles()))
	collectLiars(all, s.accused, s.directory)
	all.gauge("tagma_hosted_groups", "Groups of which this node is a member.", float64(len(s.replicas)))
	all.flag("tagma_disk_full", "Whether the node rejects writes for lack of disk space.", s.diskFull)
	for id, connected := range s.connected {
		all.with("peer", strconv.Itoa(id)).flag("tagma_peer_connected", "Whether this node is connected to another node.", connected)
	}
	all.gauge("tagma_cpu_delay_seconds", "Time that the view timeout allows for waits for the CPU; 0 if the machine keeps up.", float64(s.links.CPUDelayMillis)/1000)
	for _, t := range s.links.Peers {
		collectTraffic(all, t)
	}
	s.subscriptions.collect(all)
	if slices.ContainsFunc(s.replicas, func(r replicaSnapshot) bool { return r.group == 0 }) {
		collectZones(all, s.directory, s.connected)
	}
	for _, r := range s.replicas {
		r.collect(all.with("group", strconv.FormatUint(r.group, 10)))
	}
	for group, c := range s.copies {
		collectCopy(all.with("group", strconv.FormatUint(group, 10)), c)
	}
	for _, group := range s.salvaging {
		collectReady(all.with("group", strconv.FormatUint(group, 10)), false)
	}
}

func collectReady(s series, ready bool) {
	s.flag("tagma_ready", "Whether this replica takes part in its view.", ready)
}

func (r replicaSnapshot) collect(s series) {
	s.gauge("tagma_view", "Current view number.", float64(r.report.View))
	s.gauge("tagma_epoch", "Version of the group's membership.", float64(r.epoch))
	s.gauge("tagma_protocol_version", "Protocol version in force.", float64(r.protocol))
	s.gauge("tagma_machine_version", "Version of the state machine's logic in force; 1 for the key-value store.", float64(r.machine))
	s.flag("tagma_primary", "Whether this replica is the primary of its view.", r.primary)
	collectReady(s, r.report.Active && r.report.State == "")
	s.flag("tagma_states_differ", "Whether the signed state roots of a slot rule out a quorum, so that the group does not serve.", r.statesDiffer)
	s.gauge("tagma_executed_slot", "Last executed sequence number.", float64(r.report.Executed))
	s.gauge("tagma_stable_slot", "Sequence number of the last stable checkpoint.", float64(r.report.Stable))
	s.gauge("tagma_saved_slot", "Sequence number of the last checkpoint that is saved in the store.", float64(r.saved))
	s.emit("tagma_tentative_replies_total", "Requests that this replica has answered before they committed.", prometheus.CounterValue, float64(r.tentativeReplies))
	s.gauge("tagma_lag_slots", "Slots that f+1 peers have executed and this replica has not.", float64(r.lag))
	s.gauge("tagma_group_replicas", "Members of the group.", float64(r.size))
	s.gauge("tagma_group_quorum", "Replicas that the group needs to make progress.", float64(r.quorum))
	s.gauge("tagma_group_reachable_replicas", "Members that this node is connected to, including itself.", float64(r.reachable))
	s.gauge("tagma_storage_keys", "Estimated keys in the storage engine, including history, leases and sessions.", float64(r.rows))
	s.flag("tagma_move_active", "Whether the group is the source or the target of a move.", r.move.Status.Phase != directory.Clean)
	s.gauge("tagma_move_bytes", "Bytes copied in the group's current or last move.", float64(r.move.Bytes))
	s.flag("tagma_split_active", "Whether the group is splitting shards.", r.splitting)
	s.emit("tagma_splits_total", "Shards that this replica has split.", prometheus.CounterValue, float64(r.splits))
	s.emit("tagma_splits_abandoned_total", "Splits whose copies this replica has deleted instead.", prometheus.CounterValue, float64(r.abandonedSplits))
	s.emit("tagma_split_bytes_total", "Bytes that this replica has copied for splits.", prometheus.CounterValue, float64(r.splitBytes))
	s.emit("tagma_transaction_commits_total", "Transactions across keyspaces that the group has committed as their coordinator, with either branch. Every replica counts each.", prometheus.CounterValue, float64(r.transactions.Commits))
	s.emit("tagma_transaction_aborts_total", "Transactions across keyspaces that the group has aborted as their coordinator, including each attempt that a client repeats after a conflict.", prometheus.CounterValue, float64(r.transactions.Aborts))
	s.emit("tagma_transaction_conflicts_total", "Parts of transactions that the group has refused for a lock, a lost group, a waiting operation, a snapshot, a split or a backup.", prometheus.CounterValue, float64(r.transactions.Conflicts))
	s.emit("tagma_lock_waits_total", "Times that an ordered operation had to wait for a lock or a snapshot. Unordered reads are not counted.", prometheus.CounterValue, float64(r.transactions.Waits))
	s.gauge("tagma_oldest_lock_seconds", "Age of the oldest lock of a transaction, among a bounded sample; 0 if there is none.", float64(r.oldestLockMillis)/1000)
	s.gauge("tagma_clock_correction_seconds", "What this replica adds to its host's clock to get the group's time; 0 while the clocks agree.", float64(r.correctionMillis)/1000)
	s.emit("tagma_state_transfer_bytes_total", "Bytes of state fetched from peers.", prometheus.CounterValue, float64(r.fetchedBytes))
	for id, accused := range r.accused {
		s.with("peer", strconv.Itoa(id)).flag("tagma_peer_accused", "Whether this replica holds evidence against a member.", accused)
	}
}

func collectTraffic(s series, t control.PeerTraffic) {
	switch t.Peer {
	case control.Clients:
		s = s.with("peer", "clients")
	case control.OtherNodes:
		s = s.with("peer", "others")
	default:
		s = s.with("peer", strconv.Itoa(t.Peer))
	}
	s.gauge("tagma_link_queue_bytes", "Bytes in the send queues.", float64(t.QueuedBytes))
	s.emit("tagma_link_dropped_frames_total", "Frames that a full send queue refused.", prometheus.CounterValue, float64(t.DroppedFrames))
	s.emit("tagma_link_retransmitted_bytes_total", "Bytes that TCP sent again (Linux only).", prometheus.CounterValue, float64(t.RetransmittedBytes))
	for direction, f := range map[string]control.Flow{"out": t.Out, "in": t.In} {
		d := s.with("direction", direction)
		d.emit("tagma_link_bytes_total", "Bytes sent (out) and received (in), including those of TLS.", prometheus.CounterValue, float64(f.Bytes))
		d.emit("tagma_link_busy_seconds_total", "Time spent waiting for the network. Its rate is near 1 on a saturated link. For clients it counts at most 1 s for each 16 KiB.", prometheus.CounterValue, float64(f.BusyMicros)/1e6)
		d.gauge("tagma_link_wait_seconds", "Longest time that a frame of the last 5 to 10 s spent in a send queue, or took to arrive. On Linux it includes the network's queueing delay from 20 ms on.", float64(f.WaitMicros)/1e6)
	}
}

// series emits samples that share labels.
type series struct {
	out            chan<- prometheus.Metric
	labels, values []string
}

func (s series) with(label, value string) series {
	return series{s.out, append(slices.Clip(s.labels), label), append(slices.Clip(s.values), value)}
}

func (s series) emit(name, help string, kind prometheus.ValueType, value float64) {
	s.out <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, s.labels, nil), kind, value, s.values...)
}

func (s series) gauge(name, help string, value float64) {
	s.emit(name, help, prometheus.GaugeValue, value)
}

func (s series) flag(name, help string, set bool) {
	value := 0.0
	if set {
		value = 1
	}
	s.gauge(name, help, value)
}
