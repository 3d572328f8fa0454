package pbft

import "github.com/tagma-db/tagma/internal/pbft/message"

// transfer tells the host which state to fetch, while this replica is behind:
// the newest for which f+1 vouch, one of them correct. The stable one need not
// be there any more where others have started again since, and without this
// replica no newer one may become stable.
func (r *Replica) transfer() {
	if r.catchUp.behind && r.checkpoints.stableSeq() > r.exec.ordered {
		r.eff.Transfer = r.checkpoints.newestVouched(r.n.Weak())
	}
}

// onInstalled goes on from a state that the host fetched, durable by now.
func (r *Replica) onInstalled(in Installed) {
	if in.Seq <= r.exec.ordered {
		panic("pbft: installed a state that is no news")
	}
	r.exec.jump(in, r.now)
	r.catchUp.behind, r.wal.lasting = false, in.Seq
	r.monitor.restart(r.now)
	r.checkpoints.setRooted(in.Seq)
	r.log.proposeAbove(in.Seq)
	r.store.ClearArchive()
	r.event(Event{Kind: EventInstalled, Peer: -1, Seq: in.Seq})
	r.pool.discardExecuted(r.judgeNow)
	r.sweep()
	r.ask(message.ToAll)
	r.advanceAll()
}
