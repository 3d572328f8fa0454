package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// postdatedClaim is staleClaim with a slot that satisfies every horizon.
const postdatedClaim claim = "postdated answers"

var voucherClaims = []claim{farClaim, nearClaim, lowClaim, staleClaim, postdatedClaim}

// voucher is a claimant for all questions, also those that are not indexed or have several reads. It overhears
// a lagging replica, and vouches for its old state even if it was not asked.
type voucher struct{ claimant }

func (a *staleAudit) addVoucher(n *node, claims []claim) {
	n.liar = &liar{n: n}
	a.vouchers = append(a.vouchers, &voucher{claimant{n, claims}})
}

// send is told of each frame that a node sends. It reports whether a voucher has replaced the frame.
func (a *staleAudit) send(n *node, to auth.PublicKey, f *wire.Frame) bool {
	if a == nil {
		return false
	}
	r, answer := n.readAnswer(f)
	if answer == nil || len(answer.Items) == 0 {
		return false
	}
	a.w.logf("node %d answers question %d from slot %d of group %d: kind %d, revision %d", n.id, uint16(answer.Nonce), answer.Seq, r.id, answer.Items[0].Kind, answer.Items[0].Version)
	if answer.IsEarly() && !n.lies() && int(answer.Seq) < len(a.w.truth.ledger(r.id).slots) {
		a.w.Coverage["early answers from an older slot"]++
	}
	for _, v := range a.vouchers {
		if v.n == n {
			v.distort(r.cfg, to, answer)
			return true
		}
		if !n.lies() {
			v.echo(r.cfg, to, answer)
		}
	}
	return false
}

// distort sends a lie in place of the node's own answer.
func (v *voucher) distort(cfg *message.Config, to auth.PublicKey, own *message.ReadAnswer) {
	w, slot := v.n.w, own.Seq
	switch v.claimFor(own) {
	case farClaim:
		slot += pick[message.Seq](w, 1000, 1<<40)
	case nearClaim:
		slot += message.Seq(w.between(1, 4))
	case lowClaim:
		slot -= min(slot, pick[message.Seq](w, 1, 5, 1<<40))
	default: // only a replica's first answer counts, so an echo must overtake this one
		w.after(tick/2, func() { v.send(cfg, to, own) })
		return
	}
	w.Coverage[string(v.claimFor(own))]++
	lie := claiming(own, slot)
	if v.claimFor(own) == farClaim && w.oneIn(2) {
		lie.Items[0].Version += 1000
	}
	v.send(cfg, to, lie)
}

// echo repeats the answer of a correct replica that is behind.
func (v *voucher) echo(cfg *message.Config, to auth.PublicKey, a *message.ReadAnswer) {
	newest := message.Seq(len(v.n.w.truth.ledger(cfg.Group).slots))
	if v.claimFor(a) != postdatedClaim {
		v.overhear(cfg, to, a)
	} else if a.Seq < newest {
		v.n.w.Coverage[string(postdatedClaim)]++
		v.send(cfg, to, claiming(a, newest+1))
	}
}

// claiming returns a copy of an answer that names another slot.
func claiming(a *message.ReadAnswer, slot message.Seq) *message.ReadAnswer {
	lie := &message.ReadAnswer{Nonce: a.Nonce, Seq: slot, Items: slices.Clone(a.Items)}
	if _, indexed := a.SlotRead(); indexed {
		lie.Items = lie.Items[:len(lie.Items)-1]
		lie.AnswerPoint(slot)
		lie.OfferRowDigests()
	}
	return lie
}
