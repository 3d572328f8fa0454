package sim

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// ambush is a fault that waits for its moment: it watches what all replicas
// have said, which none of them sees.
//
// Source: Ma et al., "LOKI", NDSS 2023.
type ambush struct {
	moment int
	kind   int // of the fault
	span   micros
	c      *Chooser
}

// Moments that ambushes wait for. The vote, the NewView or the first word in an
// epoch was sent and has not arrived: a crash takes it back.
const (
	momentPrepared = iota // the last vote of a certificate
	momentCommitted
	momentStable
	momentView
	momentEpoch
	moments
)

var momentNames = [moments]string{"prepared", "committed", "stable", "new view", "new epoch"}

// lieInWait sets an ambush in the place of one that waits.
func (w *World) lieInWait(c *Chooser, span micros) {
	kinds := []int{faultKill, faultPower, faultIsolate, faultHalves, faultOneWay, faultPause, faultSync}
	w.ambush = &ambush{moment: c.Choose(moments), kind: kinds[c.Choose(len(kinds))], span: span, c: c}
}

// reached springs an ambush that waits for a moment of node n: who suffers is n,
// or whoever comes.
func (w *World) reached(n *node, moment int) {
	a := w.ambush
	if a == nil || a.moment != moment || w.phase != chaos {
		return
	}
	w.ambush = nil
	w.mark("ambush: " + momentNames[moment])
	if a.c.Choose(2) == 0 {
		n = w.nodes[a.c.Choose(len(w.nodes))]
	}
	w.call(0, func() { w.befall(a.c, n, a.kind, a.span) })
}

// watch looks for a moment in what a correct replica sends.
func (w *World) watch(n *node, f *wire.Frame) {
	if w.ambush == nil || int(f.Author) != n.id {
		return
	}
	b := ballot{epoch: f.Epoch, kind: message.Kind(f.Kind)}
	moment, missing := 0, w.cfg.Size().Quorum()-1
	switch b.kind {
	case message.KindNewView:
		w.reached(n, momentView)
		return
	case message.KindPrepare: // the pre-prepare counts as one
		moment, missing = momentPrepared, missing-1
	case message.KindCommit:
		moment = momentCommitted
	case message.KindCheckpoint:
		moment = momentStable
	default:
		return
	}
	if b.kind == message.KindCheckpoint {
		r := wire.NewReader(f.Body)
		b.seq = message.Seq(r.U64())
	} else {
		v := vote(f)
		b.view, b.seq = v.View, v.Seq
	}
	for id := range w.plan.n {
		b.author = uint16(id)
		if _, ok := w.check.votes[b]; ok && id != n.id {
			missing--
		}
	}
	if missing == 0 {
		w.reached(n, moment)
	}
}
