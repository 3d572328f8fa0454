package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// claim is a way to lie about the state that an indexed read has seen.
type claim string

const (
	farClaim   claim = "far claims"     // a slot and a revision that nobody reaches
	nearClaim  claim = "near claims"    // a slot that the group may reach soon
	lowClaim   claim = "low claims"     // an earlier slot and revision
	staleClaim claim = "echoed answers" // the answer of a correct replica that has read an old state
	valueClaim claim = "forged values"  // in a page whose witnesses send the digests of its rows
)

var allClaims = []claim{farClaim, nearClaim, lowClaim, staleClaim, valueClaim}

// claimant is a liar that votes correctly, so that its group can leave a correct replica behind, and lies to readers.
type claimant struct {
	n      *node
	claims []claim // a question's nonce selects one, so that several liars agree
}

func (a *rangeAudit) addClaimant(n *node, claims ...claim) {
	n.liar = &liar{n: n}
	a.claimants = append(a.claimants, &claimant{n, claims})
}

func (c *claimant) claimFor(a *message.ReadAnswer) claim {
	return c.claims[a.Nonce%uint64(len(c.claims))]
}

// answer sends a lie in place of the node's own answer.
func (c *claimant) answer(cfg *message.Config, to auth.PublicKey, own *message.ReadAnswer) {
	w, lie := c.n.w, &message.ReadAnswer{Nonce: own.Nonce, Seq: own.Seq, Items: slices.Clone(own.Items[:len(own.Items)-1])}
	switch c.claimFor(own) {
	case farClaim:
		lie.Seq += pick[message.Seq](w, 1000, 1<<40)
		lie.Items[0].Version += pick[uint64](w, 1000, 1<<40)
	case nearClaim:
		lie.Seq += message.Seq(w.between(1, 4))
	case lowClaim:
		lie.Seq -= min(lie.Seq, pick[message.Seq](w, 1, 5, 1<<40))
		lie.Items[0].Version -= pick[uint64](w, 0, 1)
	case staleClaim: // only a replica's first answer counts, so an echo must overtake this one
		w.after(tick, func() { c.send(cfg, to, own) })
		return
	case valueClaim:
		c.forgeValue(cfg, to, own)
		return
	}
	w.Coverage[string(c.claimFor(own))]++
	lie.AnswerPoint(lie.Seq)
	lie.OfferRowDigests()
	c.send(cfg, to, lie)
}

// forgeValue changes one bit of a long value in a page with row digests. It sends any other answer
// as it is, so that the client does not suspect it early.
func (c *claimant) forgeValue(cfg *message.Config, to auth.PublicKey, own *message.ReadAnswer) {
	lie := *own
	if page, ok := lie.CutPage(); ok {
		c.n.w.Coverage[string(valueClaim)]++
		result := slices.Clone(lie.Items[0].Result)
		offset := wire.NewReader(page)
		pair := wire.NewReader(result[offset.U32():])
		pair.Bytes(len(result))
		pair.Bytes(len(result))[0] ^= 1
		lie.Items[0].Result = result
		lie.AddPage(page)
	}
	c.send(cfg, to, &lie)
}

// overhear is told of each answer of a correct replica.
func (c *claimant) overhear(cfg *message.Config, to auth.PublicKey, a *message.ReadAnswer) {
	w := c.n.w
	if slot, _ := a.SlotRead(); c.claimFor(a) == staleClaim && int(slot) < len(w.truth.ledger(cfg.Group).slots) {
		w.Coverage[string(staleClaim)]++
		c.send(cfg, to, a)
	}
}

func (c *claimant) send(cfg *message.Config, to auth.PublicKey, a *message.ReadAnswer) {
	if seat := slices.Index(cfg.Members, c.n.key); seat >= 0 {
		c.n.w.net.send(c.n.key, to, a.Frame(cfg, seat))
	}
}
