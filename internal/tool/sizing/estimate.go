package sizing

import (
	"math"
	"time"

	"github.com/tagma-db/tagma/internal/base/jobs"
)

// Load is what applications ask of a cluster. Its puts overwrite the keys evenly.
type Load struct {
	Puts, Gets           float64 // per second
	Events               float64 // per second, counted once for each gateway that watches the key
	Keys                 int64
	KeyBytes, ValueBytes int
	History              time.Duration // that compaction keeps

	Hosts    int           // processes with a client each; 0: the callers share a few clients
	LeaseTTL time.Duration // of each host's lease; positive if there are hosts
}

// Cluster is the layout that carries a load. Its groups share the load evenly.
type Cluster struct {
	Nodes, GroupSize, Groups int
	MaxOverMean              float64 // the fullest node's data, relative to the mean
	HostCores                int     // of each host; 0 if they are not chosen yet
}

// Host is the hardware to order, beside what the operating system and applications need.
type Host struct {
	Cores       int64 `json:"cores"`
	MemoryBytes int64 `json:"memory_bytes"`
	DiskBytes   int64 `json:"disk_bytes"`
	DiskRate    int64 `json:"disk_write_bytes_per_s"`
	NetworkRate int64 `json:"network_bits_per_s"` // in each direction
}

// Estimate is the hardware for a load.
type Estimate struct {
	Node     Host `json:"node"`     // the fullest
	Gateways Host `json:"gateways"` // all together, except that each needs the memory
	Backup   Host `json:"backup_host"`

	Versions       int64 `json:"versions"`                  // of keys that the cluster stores, with their history
	DailyGrowth    int64 `json:"uncompacted_bytes_per_day"` // of each node's data, if nothing compacts it
	SeriesBytes    int64 `json:"series_bytes"`              // the part of Backup.DiskBytes that can be in S3 instead
	BackupSeconds  int64 `json:"backup_s"`                  // of a full backup
	RestoreSeconds int64 `json:"restore_s"`                 // of that backup, into a new cluster
	RebuildSeconds int64 `json:"rebuild_s"`                 // of all replicas of one node

	IncrementalSeconds int64 `json:"incremental_backup_s"` // of an hourly backup after the first
	BudgetBytes        int64 `json:"node_budget_bytes"`    // the part of Node.MemoryBytes that is not page cache
	OpenFiles          int   `json:"node_open_files"`      // the limit that a node needs
	JoinSeconds        int64 `json:"join_s"`               // until all hosts have joined, if they start together

	// Extrapolated says that a node would store more than has been measured.
	Extrapolated bool `json:"extrapolated"`

	// NeedsMoreNodes says that a node would have to use more cores than its main lock allows.
	NeedsMoreNodes bool `json:"needs_more_nodes"`
}

const (
	margin = 2

	minNodeCores, maxUsefulCores = 2, 3
	usualHostCores               = 32

	gatewayMemory, minBackupMemory = 512 << 20, 1 << 30 // bytes

	// Bytes for each version of a key, beside its value and two copies of the key.
	rowBytes       = 88
	treeBytes      = 330 // with garbage, for a key of up to treeKeyBytes; each further byte adds two
	treeKeyBytes   = 35
	pageCacheBytes = 100
	cacheBytes     = 400 // on the backup host, while the cache is rewritten

	garbageBytes = 500 << 20 // for each group of a node
	logBytes     = 512 << 20 // the WAL and the reserve file
	freeShare    = 1         // of the data, without which cleaning copies several times as much

	// A put rewrites a leaf of the hash trees and its share of the tables, and its value is logged, flushed and compacted.
	putWriteBytes, valueWrites = 4400, 4

	// Above smallStore versions on a node, a put costs so much more for every growthFactor.
	smallStore, growthFactor       = 4e6, 6
	grownPutBytes, grownPutSeconds = 4550, 300e-6
	largeRebuildFactor             = 2 // which is reached at 10 million versions

	measuredVersions, measuredBytes = 25e6, 25 << 30 // of the largest stores

	compactionDelay = 5 * time.Minute // at least; otherwise as long as the history

	hourlyBackups, dailyBackups                   = 24, 14 // that the package's timer keeps
	backupSecondsPerVersion, backupSecondsPerByte = 30e-6, 40e-9
	restoreShare, rebuildShare                    = 0.5, 0.75 // of the time that a backup of the same data takes
	backupTransferShare                           = 1.2       // of a backup's size, which its host receives
	leastIncrement                                = 1.0 / 40  // of a full backup
	checkShare                                    = 0.1       // of a full backup's time, which an incremental one takes to check the series
)

// cost is the CPU time of one operation in seconds. Operations share batches and system calls
// from sharedRate a second on.
type cost struct{ alone, shared float64 }

const sharedRate = 5000

var (
	nodePut, nodeGet, nodeEvent          = cost{700e-6, 90e-6}, cost{45e-6, 6e-6}, cost{20e-6, 20e-6}
	gatewayPut, gatewayGet, gatewayEvent = cost{70e-6, 70e-6}, cost{300e-6, 45e-6}, cost{10e-6, 10e-6}
)

// Seconds of CPU time for each byte of a value that is put.
const nodeByte, gatewayByte = 7e-9, 45e-9

// cores returns how many a rate keeps busy. A lower rate never needs more than a higher one.
func (c cost) cores(rate float64) float64 {
	return min(rate*c.alone, max(rate, sharedRate)*c.shared)
}

// Estimate assumes that each put has its own request and batch, which is the worst case for the network.
func (l Load) Estimate(c Cluster) Estimate {
	share := min(1, max(1, c.MaxOverMean)*float64(c.GroupSize)/float64(c.Nodes)) // of the load, on the fullest node
	versions := float64(l.Keys) + l.Puts*(l.History+max(l.History, compactionDelay)).Seconds()
	stored := l.backupBytes() + float64(treeBytes+2*max(0, l.KeyBytes-treeKeyBytes))
	growth := max(0, math.Log(share*versions/smallStore)/math.Log(growthFactor))
	valueRate, requests := l.Puts*float64(l.ValueBytes), l.Puts+l.renewals()
	traffic := Operations{c.GroupSize, l.KeyBytes, l.ValueBytes, l.Puts, requests, requests, l.Gets, l.Events}.Traffic()

	nodeBusy := l.nodeCores(share) + share*(valueRate*nodeByte+l.Puts*growth*grownPutSeconds)
	cores := max(minNodeCores, whole(margin*nodeBusy))
	gatewaysBusy := gatewayPut.cores(requests) + gatewayGet.cores(l.Gets) + gatewayEvent.cores(l.Events) + valueRate*gatewayByte
	full, backupSeconds := versions*l.backupBytes(), versions*(backupSecondsPerVersion+l.backupBytes()*backupSecondsPerByte)
	backupJobs := c.backupJobs(backupSeconds)
	spread := c.rounds(c.Groups, backupJobs) * backupSeconds
	series := full + (hourlyBackups-1)*l.increment(time.Hour, full) + dailyBackups*l.increment(24*time.Hour, full)
	return Estimate{
		Node: Host{
			Cores:       cores,
			MemoryBytes: whole(float64(l.budget()) + share*versions*pageCacheBytes),
			DiskBytes:   whole((1+freeShare)*share*versions*stored + math.Ceil(share*float64(c.Groups))*garbageBytes + logBytes),
			DiskRate:    whole(margin * share * (l.Puts*(putWriteBytes+growth*grownPutBytes) + valueWrites*valueRate)),
			NetworkRate: bits(share * max(traffic.ReplicaIn, traffic.ReplicaOut)),
		},
		Gateways: Host{Cores: max(1, whole(margin*gatewaysBusy)), MemoryBytes: gatewayMemory, NetworkRate: bits(max(traffic.ClientsIn, traffic.ClientsOut))},
		Backup: Host{Cores: int64(backupJobs), MemoryBytes: max(minBackupMemory, jobs.HostBytes(backupJobs)), DiskBytes: whole(series + versions*(2*stored+cacheBytes)),
			NetworkRate: bits(backupTransferShare * full / spread)},
		Versions: whole(versions), DailyGrowth: whole(share * l.Puts * (24 * time.Hour).Seconds() * stored),
		SeriesBytes: whole(series), BackupSeconds: whole(spread), NeedsMoreNodes: nodeBusy > maxUsefulCores,
		RestoreSeconds: whole(restoreShare * (c.rounds(1, 1) + c.rounds(c.Groups-1, backupJobs)) * backupSeconds),
		RebuildSeconds: whole(rebuildShare * min(largeRebuildFactor, 1+2*growth) * share * backupSeconds),

		IncrementalSeconds: whole(spread * min(1, checkShare+l.increment(time.Hour, full)/full)),
		BudgetBytes:        int64(l.budget()), OpenFiles: l.openFiles(),
		JoinSeconds:  whole(float64(l.Hosts) * joinSeconds / float64(min(cores, maxUsefulCores))),
		Extrapolated: share*versions > measuredVersions || share*versions*stored > measuredBytes,
	}
}

// rounds returns the time in which some jobs work through some groups, as a share of the time that one needs for all of the cluster's.
func (c Cluster) rounds(groups, count int) float64 {
	return float64(divideUp(groups, count)) / float64(c.Groups)
}

// backupJobs returns the fewest jobs that make a backup as short as the host's cores allow. If those are not
// chosen yet, an hour is short enough. seconds is the time for one job.
func (c Cluster) backupJobs(seconds float64) int {
	most, enough := min(c.HostCores, jobs.Max), 0.0
	if c.HostCores == 0 {
		most, enough = usualHostCores, time.Hour.Seconds()
	}
	count := 1
	for c.rounds(c.Groups, count)*seconds > max(enough, c.rounds(c.Groups, most)*seconds) {
		count++
	}
	return count
}

func divideUp(a, b int) int { return (a + b - 1) / b }

// nodeCores returns the cores that a share of the requests keeps busy in a small store, without their values.
func (l Load) nodeCores(share float64) float64 {
	put, get := nodePut, nodeGet
	if l.Hosts > 0 {
		put, get = hostPut, hostGet
	}
	return put.cores(share*l.Puts) + get.cores(share*l.Gets) + nodeEvent.cores(share*l.Events) + hostRenewal.cores(share*l.renewals())
}

// backupBytes returns the size of one version without the hash trees.
func (l Load) backupBytes() float64 { return float64(l.ValueBytes + 2*l.KeyBytes + rowBytes) }

// increment returns what a backup adds to its series after a period: the changes, and as much unchanged data.
func (l Load) increment(period time.Duration, full float64) float64 {
	return min(full, max(leastIncrement*full, 2*l.Puts*period.Seconds()*l.backupBytes()))
}

// bits returns the link speed for a rate in bytes.
func bits(rate float64) int64 { return whole(margin * 8 * rate) }

// whole rounds up, and saturates far above any real hardware.
func whole(x float64) int64 { return int64(math.Ceil(min(x, 1<<62))) }
