package cli

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/internal/tool/sizing"
)

const planLoadHelp = `With --puts, --gets or --watch-events it also estimates the hardware for that load, with a
margin. The costs assume many concurrent callers and processors with SHA instructions.
Confirm the estimate with tagma check perf.`

// Bounds that keep an estimate meaningful.
const (
	maxPlanRate    = 1e9 // operations per second
	maxPlanBytes   = 16 << 20
	maxPlanHistory = 10 * 365 * 24 * time.Hour
)

// loadRates are the flags of which one asks for an estimate.
var loadRates = []string{"puts", "gets", "watch-events"}

func planLoadFlags(cmd *cobra.Command, l *sizing.Load) {
	f := cmd.Flags()
	f.Float64Var(&l.Puts, "puts", 0, "estimate the hardware for this `number` of puts per second")
	f.Float64Var(&l.Gets, "gets", 0, "`number` of gets per second")
	f.Float64Var(&l.Events, "watch-events", 0, "`number` of watch events per second, counted once for each gateway that watches the key")
	f.Int64Var(&l.Keys, "keys", 1_000_000, "`number` of keys")
	f.IntVar(&l.KeyBytes, "key-size", 35, "`bytes` of a key")
	f.IntVar(&l.ValueBytes, "value-size", 128, "`bytes` of a value")
	f.DurationVar(&l.History, "history", 10*time.Minute, "history that compaction keeps")
}

func checkPlanLoad(l sizing.Load) error {
	const next = "see `tagma plan --help`"
	isInvalid := func(rate float64) bool { return math.IsNaN(rate) || rate < 0 || rate > maxPlanRate }
	switch {
	case slices.ContainsFunc([]float64{l.Puts, l.Gets, l.Events}, isInvalid):
		return usage(next, "--puts, --gets and --watch-events must be from 0 to %.0f", maxPlanRate)
	case l.Keys < 1:
		return usage(next, "--keys must be at least 1, not %d", l.Keys)
	case l.KeyBytes < 1 || l.ValueBytes < 0 || max(l.KeyBytes, l.ValueBytes) > maxPlanBytes:
		return usage(next, "--key-size must be from 1, and --value-size from 0, to %d bytes", maxPlanBytes)
	case l.History < 0 || l.History > maxPlanHistory:
		return usage("use a duration such as 10m or 24h", "--history must be from 0 to %v, not %v", maxPlanHistory, l.History)
	}
	return nil
}

// describeEstimate returns text whose cells are separated by tabs.
func describeEstimate(e *sizing.Estimate, c sizing.Cluster) *listing {
	var text listing
	text.line("\nHOST\tCORES\tMEMORY\tDISK\tDISK WRITES\tNETWORK")
	row := func(name string, h sizing.Host) {
		disk, writes := "-", "-"
		if h.DiskBytes > 0 {
			disk = health.Bytes(h.DiskBytes)
		}
		if h.DiskRate > 0 {
			writes = health.Bytes(h.DiskRate) + "/s"
		}
		text.line("%s\t%d\t%s\t%s\t%s\t%.0f Mbit/s", name, h.Cores, health.Bytes(h.MemoryBytes), disk, writes, math.Ceil(float64(h.NetworkRate)/1e6))
	}
	row("each node", e.Node)
	row("gateways", e.Gateways)
	row("backup host", e.Backup)
	text.line("\n%s", strings.Join(estimateNotes(e, c), "\n"))
	return &text
}

func estimateNotes(e *sizing.Estimate, c sizing.Cluster) []string {
	duration := func(seconds int64) time.Duration { return time.Duration(min(seconds, math.MaxInt32)) * time.Second }
	backupTime, rebuildTime := duration(e.BackupSeconds), duration(e.RebuildSeconds)
	notes := []string{"The gateways share those cores and that bandwidth. Each needs that memory, with max-memory: 256MiB.",
		fmt.Sprintf("A full backup takes about %v. The series takes %s of its host's disk, unless it is in S3.", backupTime, health.Bytes(e.SeriesBytes)),
		fmt.Sprintf("A restore takes about %v, and replacing a node %v, or longer under heavy writes.", duration(e.RestoreSeconds), rebuildTime)}
	if e.DailyGrowth > 0 {
		notes = append(notes, fmt.Sprintf("Nothing compacts a keyspace by default, and each node then grows by %s a day.", health.Bytes(e.DailyGrowth)))
	}
	if c.Groups > 1 {
		notes = append(notes, "This holds only if the load is spread over many keyspaces, or over a table. Leave space for a failed node's share too.")
	}
	if e.NeedsMoreNodes {
		notes = append(notes, "WARNING: a node cannot keep that many cores busy. Add nodes, and spread the load over many keyspaces or a table.")
	}
	if rebuildTime > time.Hour {
		notes = append(notes, "WARNING: a lost node leaves its groups short of a replica for over an hour. Spread the data over more nodes, or use larger groups.")
	}
	if backupTime > time.Hour {
		notes = append(notes, "WARNING: a full backup takes too long for hourly backups. Keep less history, or take them less often.")
	}
	return notes
}
