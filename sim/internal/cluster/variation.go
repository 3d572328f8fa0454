package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/sim/internal/fields"
)

// variationStream is the random stream of a variation. Those below it belong to the liars.
const variationStream = 1 << 32

// transitMargin is the part of the time bound that a primary leaves for its batch to reach the backups.
const transitMargin millis = 200

// variation draws what the protocol leaves open, none of which may change a replicated result [I4].
// Replicas that all have the same buffers and pace, under a primary that always proposes its own
// clock, agree even if execution depends on those things. A variation therefore
//
//   - gives each replica its own options and its own delay for background work, anew at each start;
//   - lowers the bytes between checkpoints, so that small workloads cross the thresholds that follow from them;
//   - in half of the runs, has primaries give their batches any time that all backups accept.
//
// For example, successive batches may be dated 1 s ahead, 0.8 s behind and on time. Agreed time then
// jumps over a deadline, and the next batch has a time before it.
//
// The methods of a nil variation change nothing.
type variation struct {
	dice          dice
	intervalBytes int  // message.Params.IntervalSize
	leastJournal  int  // bytes; one replica that is short of memory keeps its whole group from deferring checkpoints
	freeTime      bool // primaries choose the time

	latest   int64  // of the times that primaries have chosen
	mostBack millis // by which a chosen time was before an earlier choice
}

// withVariation adds a variation to the seeds of a random scenario from scriptedSeeds on.
func withVariation(script func(*world)) func(*world) {
	return func(w *world) {
		if w.seed >= scriptedSeeds {
			d := newDice(w.seed, variationStream)
			w.variation = &variation{dice: d, freeTime: d.oneIn(2),
				intervalBytes: fields.Pick(d, []int{16 << 10, 32 << 10, 64 << 10, message.Defaults().IntervalSize}),
				leastJournal:  fields.Pick(d, []int{2 << 10, 256 << 10, 256 << 10})}
		}
		script(w)
	}
}

// varyParams changes the parameters that all groups share.
func (v *variation) varyParams(p *message.Params) {
	if v != nil {
		p.IntervalSize = v.intervalBytes
	}
}

// varyOptions changes the options in which the replicas of a group may differ.
func (v *variation) varyOptions(o *host.Options) {
	if v != nil {
		o.Journal = v.leastJournal << v.dice.IntN(7)
		o.Archive = fields.Pick(v.dice, []message.Seq{1, 32, 512})
		o.Tentative = !v.dice.oneIn(8)
	}
}

// backgroundLag returns how much longer than usual each background job of a replica takes.
func (v *variation) backgroundLag() millis {
	if v == nil {
		return 0
	}
	return fields.Pick(v.dice, []millis{0, 0, 20, 150})
}

// chooseTimes sets the time of the batches that a node proposes in the present round. The node
// keeps its own clock in the groups in which it is a backup.
func (v *variation) chooseTimes(n *node) {
	if v == nil || !v.freeTime {
		return
	}
	for r := range n.core.Replicas {
		if !r.Host.Plane().Leads() {
			continue
		}
		if earliest, latest := n.w.acceptedTimes(r.Config); earliest <= latest {
			between := earliest + v.dice.Int64N(latest-earliest+1)
			chosen := fields.Pick(v.dice, []int64{earliest, latest, between, r.Now()})
			v.latest, v.mostBack = max(v.latest, chosen), max(v.mostBack, v.latest-chosen)
			r.Host.Plane().SetWall(chosen)
			n.w.Coverage["times chosen by a primary"]++
		}
	}
}

// setBack returns by how much the choices so far can have put a batch's time behind the agreed time.
func (v *variation) setBack() millis {
	if v == nil {
		return 0
	}
	return v.mostBack
}

// acceptedTimes returns the range of batch times for which every member of a group votes. It is
// empty if their clocks are too far apart.
func (w *world) acceptedTimes(cfg *message.Config) (earliest, latest int64) {
	var clocks []int64
	for _, key := range cfg.Members {
		if n := w.net.node(key); n != nil {
			clocks = append(clocks, n.wall())
			if r := n.replica(cfg.Group); r != nil && n.core != nil && n.core.Replica(cfg.Group) != nil {
				clocks = append(clocks, startWall+w.now+r.lead)
			}
		}
	}
	return slices.Max(clocks) - cfg.Params.TimeBound + transitMargin, slices.Min(clocks) + cfg.Params.TimeBound
}
