package session

import (
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/rowdigest"
)

// The witnesses of a long read may vouch for its values by the digests of their rows (package rowdigest).
// Answers match only if they have the same form, so the question names it. Replicas offer the form in
// each indexed answer, and a list begins with a short question to all of them.

// offer is what a replica's last indexed answer has said about row digests.
type offer uint8

const (
	unknownOffer offer = iota
	notOffered
	offered
)

func (s *sender) noteOffer(a *message.ReadAnswer) {
	if a.OffersRowDigests() {
		s.rowDigests = offered
	} else if _, indexed := a.SlotRead(); indexed {
		s.rowDigests = notOffered
	}
}

// allOfferRowDigests reports whether q replicas have made the offer, and the others have not answered.
// A liar can thus have the client use plain digests, which only costs time.
func (c *Client) allOfferRowDigests() bool {
	var count [offered + 1]int
	for i := range c.senders {
		count[c.senders[i].rowDigests]++
	}
	return count[offered] >= c.cfg.Size().Quorum() && count[notOffered] == 0
}

// hashResults computes the digests of the results in an indexed answer. It reports false if the answer contradicts itself.
func hashResults(a *message.ReadAnswer) (ok bool) {
	if page, outlined := a.CutPage(); outlined {
		a.Items[0].Digest, ok = rowdigest.SumResult(a.Items[0].Result, page)
		return ok
	}
	for i := range a.Items {
		if x := &a.Items[i]; x.Full {
			x.Digest = message.ResultDigest(x.Result)
		}
	}
	return true
}
