package host

import (
	"maps"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// epochChain is the epochs that this replica has known since it started. A replica
// learns of an epoch first and enters it only when the log record is durable, so a
// crash cannot take it back among members that it has already left.
type epochChain struct {
	known   []*epoch        // oldest first; a few hundred bytes each
	enterAt uint64          // log position of the newest epoch's record; 0 once it is entered
	closing *message.Stable // the end of the current epoch, if it is stable
}

// present returns the newest known epoch, entered or not.
func (c *epochChain) present() *epoch { return c.known[len(c.known)-1] }

// add appends an epoch that may be entered once the log is durable up to enterAt.
func (c *epochChain) add(e *epoch, enterAt uint64) { c.known, c.enterAt = append(c.known, e), enterAt }

// ready reports whether an epoch is durable and has not been entered yet.
func (c *epochChain) ready(synced uint64) bool { return c.enterAt != 0 && synced >= c.enterAt }

// retained returns the records that survive a truncation of the log: the newest
// epoch's, and those whose rows may not be durable yet.
func (c *epochChain) retained(flushed uint64) (records [][]byte) {
	for _, e := range c.known {
		if e.closing != nil && (e.since >= flushed || e == c.present()) {
			records = append(records, e.record())
		}
	}
	return records
}

// replayEnded calls execute for the slots above the rows in epochs that have ended, with x in
// each slot's epoch. logs has one entry for each known epoch.
func (c *epochChain) replayEnded(logs []*pbft.Restore, s *localState, x *exec.Executor, execute func(*pbft.Ordered)) {
	for i, log := range logs[:len(logs)-1] {
		x.Enter(c.known[i].forExecution())
		if !s.Partial && s.Seq < uint64(c.known[i+1].cfg.Base.Seq) {
			log.Repeat(s.applied(), execute)
		}
	}
}

// relink gives the rows the closings that only the log has, since a crash may have cost them,
// and then links the present epoch to the earlier ones that only the rows have.
func (c *epochChain) relink(s *localState) {
	if len(c.known) == 1 {
		return
	}
	for _, e := range c.known[1:] {
		e.keepClosing(s)
	}
	present := c.present().cfg
	for cfg := Newest(c.known[0].cfg, s.store, nil); cfg != nil; cfg = cfg.Before { // the rows may know of later ones
		if cfg.Epoch == present.Epoch {
			present.Before = cfg.Before
		}
	}
}

// noticeLimiter rate-limits the answers to senders that are in another epoch: by clientNotices
// for each client key, and to one per tellEvery ticks for each replica.
type noticeLimiter struct {
	sweptAt  message.Ticks
	clients  map[auth.PublicKey]*flow.Bucket // those that were not full at sweptAt, or have been used since
	replicas [quorum.MaxN]message.Ticks      // when each was last answered
}

// noticeCost is what an answer to a client costs beside its closings, in bytes. It stands for the CPU time.
const noticeCost = 2 << 10

// clientNotices is in bytes and ticks. Its burst answers a thousand hosts that share a key and ask at once.
var clientNotices = flow.Limit{Burst: 64 * tellClient, Rate: tellClient}

// charge counts the bytes of an answer that allow has just allowed.
func (l *noticeLimiter) charge(from Source, bytes int) {
	if from.Replica == pbft.FromClient {
		l.clients[from.Client].Charge(int64(bytes))
	}
}

func (l *noticeLimiter) allow(from Source, now message.Ticks) bool {
	if from.Replica == pbft.FromClient {
		if l.sweptAt != now {
			l.sweptAt = now
			maps.DeleteFunc(l.clients, func(_ auth.PublicKey, b *flow.Bucket) bool { return b.Refill(uint64(now), clientNotices.Rate) == 0 })
		}
		if l.clients == nil {
			l.clients = map[auth.PublicKey]*flow.Bucket{}
		}
		if l.clients[from.Client] == nil {
			l.clients[from.Client] = new(flow.Bucket)
		}
		return l.clients[from.Client].Take(uint64(now), clientNotices, noticeCost)
	}
	if at := l.replicas[from.Replica]; at != 0 && now < at+tellEvery {
		return false
	}
	l.replicas[from.Replica] = now
	return true
}
