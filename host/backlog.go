package host

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/host/internal/exec"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/pbft"
)

// backlog tells the core how far hashing and saving are behind execution. pbft/backpressure.go has the rules.
type backlog struct {
	at    *endpoint
	state *localState
	pacer flow.WritePacer

	delayed   bool       // a request has had to wait since the last round began
	lastRound pbft.Ticks // when that was
	paced     pbft.Ticks // for how long requests have waited since the start
}

// pacedJudge is what the core knows of its host.
type pacedJudge struct {
	*Host
	*backlog
}

// minOverrunBytes keeps a replica with very small write buffers from stopping at every checkpoint.
const minOverrunBytes = 16 << 20

func (b *backlog) Pacer() *flow.WritePacer { return &b.pacer }

func (b *backlog) Delayed() { b.delayed = true }

// Overrun holds only while a checkpoint is being hashed or saved, so it ends without help from others.
func (b *backlog) Overrun() bool {
	s, stable := b.state, uint64(b.state.checkpoints.stable)
	if _, buffered := s.Rows.Buffered(); buffered < max(cmp.Or(s.journal, engine.DefaultBufferBytes)/4*3, minOverrunBytes) {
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
	if b.delayed {
		b.paced += b.at.now - b.lastRound
	}
	b.delayed, b.lastRound = false, b.at.now
	// A value counts twice as work: in its request, and in its row.
	b.pacer.MaxTarget = 2 * int64(max(b.at.cfg.Params.IntervalSize, minOverrunBytes))
	// A stable checkpoint without a job only waits for the next write to sync its certificate.
	working := len(b.state.jobs.pending) > 0 || b.pacer.Newest() > uint64(b.state.checkpoints.stable)
	b.pacer.Advance(uint64(b.at.now), b.state.store.Applied(), working)
}

// WriteBacklog returns the bytes of requests and rows that are executed and not yet saved, and for
// how long this replica has delayed requests because of that since it started.
func (h *Host) WriteBacklog() (bytes int64, paced pbft.Ticks) {
	return h.backlog.pacer.Backlog(), h.backlog.paced
}
