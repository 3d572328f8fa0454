package pbft

import (
	"github.com/tagma-db/tagma/pbft/internal/message"
	"github.com/tagma-db/tagma/wire"
)

// transfer tells the host which state to fetch, while this replica is behind:
// the newest for which f+1 vouch, one of them correct. The stable one need not
// be there any more where others have started again since, and without this
// replica no newer one may become stable.
func (r *Replica) transfer() {
	if !r.behind || message.SeqOf(r.stable) <= r.ordered {
		return
	}
	best := r.stable
	for _, list := range r.votes {
		for _, m := range list {
			k := message.CheckpointOf(m)
			if k.Seq <= best.Seq {
				break
			}
			if frames := r.vouchers(k); len(frames) >= r.n.Weak() {
				best = message.NewStable(*k, frames)
				break
			}
		}
	}
	r.eff.Transfer = best
}

// vouchers are the checkpoints that are equal to k.
func (r *Replica) vouchers(k *Checkpoint) (frames []*wire.Frame) {
	for _, list := range r.votes {
		for _, m := range list {
			if *message.CheckpointOf(m) == *k {
				frames = append(frames, m.Frame)
			}
		}
	}
	return frames
}

// onInstalled goes on from a state that the host fetched, durable by now.
func (r *Replica) onInstalled(in Installed) {
	if in.Seq <= r.ordered {
		panic("pbft: installed a state that is no news")
	}
	r.ordered, r.agreed, r.history = in.Seq, in.Time, in.History
	r.behind, r.progress, r.start, r.over = false, r.now, r.now, in.Over
	r.rootedAt, r.rooted, r.lasting = max(r.rootedAt, in.Seq), in.Seq, in.Seq
	r.next = max(r.next, in.Seq+1)
	r.store.archive = newArchive()
	r.event(Event{Kind: EventInstalled, Peer: -1, Seq: in.Seq})
	var executed []*entry
	for _, e := range r.pending.order {
		if !e.gone && r.judge.Judge(e.request, max(r.agreed, r.wall)) == Executed {
			executed = append(executed, e)
		}
	}
	for _, e := range executed {
		r.discard(e)
	}
	r.sweep()
	r.ask(ToAll)
	r.advanceAll()
}
