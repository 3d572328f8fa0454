package doctor

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/tool/health"
)

// eachVitals yields the nodes that answered, by ascending ID.
func (e *examination) eachVitals(yield func(int, *health.Vitals) bool) {
	for _, id := range slices.Sorted(maps.Keys(e.Vitals)) {
		if !yield(id, e.Vitals[id]) {
			return
		}
	}
}

func onHost(id int, command string) string {
	return fmt.Sprintf("%s  # on the host of node %d", command, id)
}

// medianOffset needs the vitals of at least one node. Of two middle clocks it takes the one nearer to
// this host's, so that two wrong clocks among four do not put the blame on the others.
func (e *examination) medianOffset() health.Offset {
	var least, most []time.Duration
	for _, v := range e.Vitals {
		o := v.Offset()
		least, most = append(least, o.Least), append(most, o.Most)
	}
	slices.Sort(least)
	slices.Sort(most)
	at := func(i int) health.Offset { return health.Offset{Least: least[i], Most: most[i]} }
	lower, upper := at((len(least)-1)/2), at(len(least)/2)
	if lower.Skew(health.Offset{}).Abs() < upper.Skew(health.Offset{}).Abs() {
		return lower
	}
	return upper
}

// maxTimeLead is how far beyond the acceptable skew a group's agreed time may be ahead.
const maxTimeLead = 5 * time.Second

// agreedTime finds groups that ordered a batch while the clocks were ahead. Their time
// never goes back, so it stays ahead after the clocks are corrected.
func (e *examination) agreedTime() string {
	if len(e.Vitals) == 0 || len(e.AgreedTimes) == 0 {
		return notChecked
	}
	now, ahead := e.TimesRead.Add(e.medianOffset().Most), 0
	for _, t := range e.AgreedTimes {
		if t.Time.Sub(now)-maxTimeLead > e.limits.ClockSkew {
			ahead++
		}
	}
	latest := slices.MaxFunc(e.AgreedTimes, func(a, b health.AgreedTime) int { return a.Time.Compare(b.Time) })
	if ahead > 0 {
		e.found(Problem, "timedatectl timesync-status  # on each host, to find what set the clocks ahead",
			"the agreed time of group %d is %v ahead of the nodes' clocks, and cannot go back: "+
				"until %s, the times in receipts stand still, and reads with --max-age may fail",
			latest.Group, latest.Time.Sub(now).Round(time.Second), latest.Time.Format(time.RFC3339))
	}
	return fmt.Sprintf("%d of %d checked groups are ahead of the clocks", ahead, len(e.AgreedTimes))
}

// clocks compares each clock, the local one included, with the median of the nodes'.
func (e *examination) clocks() string {
	if len(e.Vitals) == 0 {
		return notChecked
	}
	median, worst := e.medianOffset(), time.Duration(0)
	compare := func(whose, fix string, o health.Offset) {
		skew, direction := o.Skew(median), "ahead of"
		if skew < 0 {
			skew, direction = -skew, "behind"
		}
		if worst = max(worst, skew); skew > e.limits.ClockSkew {
			e.found(Problem, fix, "the clock of %s is %v %s the cluster's", whose, skew.Round(time.Millisecond), direction)
		}
	}
	const enableNTP = "timedatectl set-ntp true"
	for id, v := range e.eachVitals {
		compare(fmt.Sprint("node ", id), onHost(id, enableNTP), v.Offset())
	}
	compare("this host", enableNTP, health.Offset{})
	return fmt.Sprintf("the largest measurable skew is %d ms", worst.Milliseconds())
}

func (e *examination) diskSpace() string {
	fix := e.command("defrag --keyspace NAME") + "  # after a compaction; or enlarge the volume"
	if e.Vitals.CustomMachine() {
		fix = e.command("keyspace ls") + "  # delete data through the service; or enlarge the volume"
	}
	if len(e.Status.Undo) > 0 { // deleting data is a poor remedy for an operator's own change
		fix = e.command("%s", e.Status.Undo[0]) + "  # takes back the change that needs the space; or enlarge the volume, or add nodes" //quoted: Undo is
	}
	if len(e.Status.Shortages) > 0 {
		e.found(Problem, e.fixShortage(), "copies wait for disk space: %s", e.Status.Shortages)
	}
	var percents []float64
	for id, v := range e.eachVitals {
		if v.DiskBytes <= 0 {
			continue
		}
		percent := 100 * float64(v.DiskFreeBytes) / float64(v.DiskBytes)
		percents = append(percents, percent)
		consequence := "will soon reject writes"
		if v.DiskFull {
			consequence = "rejects writes"
		}
		if v.DiskFull || percent < float64(e.limits.FreePercent) {
			e.found(Problem, fix, "node %d has %s (%.0f%%) of its disk free, and %s", id, health.Bytes(v.DiskFreeBytes), percent, consequence)
		}
	}
	if percents == nil {
		return notChecked
	}
	return fmt.Sprintf("the fullest disk has %.0f%% free", slices.Min(percents))
}

func (e *examination) fixShortage() string {
	if len(e.Status.Undo) == 0 {
		return e.command("node add --address HOST:PORT") + "  # and start it; or enlarge those volumes"
	}
	return e.command("%s", e.Status.Undo[0]) + "  # to give up the change; to finish it, enlarge those volumes or add nodes" //quoted: Undo is
}

func (e *examination) syncTime() string {
	var worst int64
	for id, v := range e.eachVitals {
		if worst = max(worst, v.SyncMicros); v.SyncMicros > e.limits.SyncTime.Microseconds() {
			e.found(Problem, onHost(id, "iostat -x 1 5")+"; stop other I/O there, or give the node a faster disk",
				"node %d takes %.1f ms to sync its WAL", id, float64(v.SyncMicros)/1000)
		}
	}
	if worst == 0 {
		return notChecked
	}
	return fmt.Sprintf("the slowest node's median WAL sync takes %.1f ms", float64(worst)/1000)
}
