package cluster

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// batchTimes compares the time of each batch of group 0 with the true time. Within the time bound,
// it must lie between the sending of the batch's newest request and the Commit of any correct member.
// A batch without requests counts from its own sending.
type batchTimes struct {
	w       *world
	sent    map[wire.Digest]millis     // when each request was first sent; unbounded, unordered
	batches map[wire.Digest]datedBatch // likewise
}

type datedBatch struct{ time, earliest millis }

func newBatchTimes(w *world) *batchTimes {
	return &batchTimes{w, map[wire.Digest]millis{}, map[wire.Digest]datedBatch{}}
}

// observe must be told every frame. A client is a nil node.
func (b *batchTimes) observe(from *node, f *wire.Frame) {
	switch message.Kind(f.Kind) {
	case message.KindRequest:
		b.noteRequest(f)
	case message.Kind(control.Kind):
		b.noteRelay(f)
	case message.KindBatch:
		b.noteBatch(f)
	case message.KindCommit:
		if !from.lies() {
			b.checkCommit(f)
		}
	}
}

func (b *batchTimes) noteRequest(f *wire.Frame) {
	if _, known := b.sent[f.Digest()]; !known {
		b.sent[f.Digest()] = startWall + b.w.now
	}
}

// noteRelay notes a node's own request, which travels in a control message.
func (b *batchTimes) noteRelay(f *wire.Frame) {
	if !carries(f, &control.Relay{}) {
		return
	}
	if p, err := control.Decode(f.Cluster, f); err == nil {
		if q, err := wire.Decode(p.Body.(*control.Relay).Request); err == nil {
			b.noteRequest(q)
		}
	}
}

func (b *batchTimes) noteBatch(f *wire.Frame) {
	m, err := message.Decode(b.w.first.Config, f)
	if _, known := b.batches[f.Digest()]; known || err != nil {
		return
	}
	batch, _ := m.Batch()
	now, newest := startWall+b.w.now, millis(0)
	for _, digest := range batch.Requests {
		sent, known := b.sent[digest]
		if !known {
			sent = now
		}
		newest = max(newest, sent)
	}
	if len(batch.Requests) == 0 {
		newest = now
	}
	b.batches[f.Digest()] = datedBatch{batch.Time, newest}
}

func (b *batchTimes) checkCommit(f *wire.Frame) {
	w := b.w
	m, err := message.Decode(w.first.Config, f)
	w.require(err == nil, "a correct member has sent an invalid Commit: %v", err)
	vote, _ := m.Vote()
	if vote.Digest != (wire.Digest{}) { // the null batch has no time
		batch, known := b.batches[vote.Digest]
		w.require(known, "time: the batch of slot %d was never seen", vote.Seq)
		now, bound := startWall+w.now, w.first.Config.Params.TimeBound
		w.Coverage["batches with a checked time"]++
		w.require(batch.earliest-bound <= batch.time && batch.time <= now+bound, "time: the batch of slot %d is %d ms ahead of the true time", vote.Seq, batch.time-now)
	}
}
