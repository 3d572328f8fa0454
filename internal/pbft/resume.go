package pbft

import "github.com/tagma-db/tagma/internal/pbft/message"

// Resume continues a replica that was made with Applied.Partial, once its host has repaired the
// rows in place. s holds the records that the replica was made from; the log must not have been
// truncated since. As with Replica, out gets the executions to repeat above applied.
func (s *Restore) Resume(r *Replica, applied Applied, out *Effects) {
	if !r.catchUp.behind {
		panic("pbft: resumed a replica that executes")
	}
	r.eff = out
	r.exec.jump(Installed{Seq: applied.Seq, Time: applied.Time, History: applied.History, Over: applied.Over}, r.now)
	s.restoreBatches(r)
	r.catchUp.behind = applied.Seq < r.cfg.Base.Seq
	if !r.catchUp.behind {
		s.replay(r)
	}
	r.wal.lasting, r.checkpoints.rooted = r.exec.ordered, r.exec.ordered
	r.monitor.restart(r.now)
	r.log.proposeAbove(r.exec.ordered)
	r.pool.discardExecuted(r.judgeNow)
	r.sweep()
	r.transfer()
	r.ask(message.ToAll)
	r.recheck = true // the slots that have committed meanwhile
	out.Wake = r.armed()
	r.eff = nil
}
