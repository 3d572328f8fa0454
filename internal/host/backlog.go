package host

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/host/local"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
)

// backlog tells the core how far hashing and saving are behind execution. internal/pbft/backpressure.go has the rules.
type backlog struct {
	at    *endpoint
	state *localState
	local *local.Policy
	pacer flow.WritePacer

	delayedAt message.Ticks // when a request last had to wait
}

// pacedJudge is what the core knows of its host.
type pacedJudge struct {
	*Host
	*backlog
}

// minOverrunBytes keeps a replica with very small write buffers from stopping at every checkpoint.
const minOverrunBytes = 16 << 20

func (b *backlog) Pacer() *flow.WritePacer { return &b.pacer }

func (b *backlog) Saved() message.Seq { return message.Seq(b.state.store.Applied()) }

// Delayed reports the limit at most once a tick, so that its count measures time.
func (b *backlog) Delayed(q *message.Request) {
	if b.delayedAt != b.at.now {
		b.delayedAt = b.at.now
		b.local.Reached(control.LimitWriteRate, q.Client)
	}
}

// Overrun holds only while a checkpoint is being hashed or saved, so it ends without help from others.
func (b *backlog) Overrun() bool {
	s, stable := b.state, uint64(b.state.checkpoints.stable)
	if b.pacer.Backlog() < int64(max(cmp.Or(s.journal, engine.DefaultBufferBytes), minOverrunBytes)) {
		return false
	}
	if s.Seq < stable {
		return s.Rows.HasFrozen()
	}
	return slices.ContainsFunc(s.checkpoints.points, func(c *checkpoint) bool { return c.seq < stable && c.root.IsZero() })
}

func (b *backlog) executed(o *pbft.Ordered, out *exec.Outcome) {
	size := 0
	for _, q := range o.Requests {
		size += len(q.Frame().Raw())
	}
	b.pacer.Executed(size, out.Written)
	if out.Boundary {
		b.pacer.Checkpoint(uint64(o.Seq))
	}
}

func (b *backlog) beginRound() {
	// A value counts twice as work: in its request, and in its row.
	b.pacer.MaxTarget = 2 * int64(max(b.at.cfg.Params.IntervalSize, minOverrunBytes))
	// A stable checkpoint without a job only waits for the next write to sync its certificate.
	working := len(b.state.jobs.pending) > 0 || b.pacer.Newest() > uint64(b.state.checkpoints.stable)
	b.pacer.Advance(uint64(b.at.now), b.state.store.Applied(), working)
}
