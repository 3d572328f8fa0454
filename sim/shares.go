package sim

import "github.com/tagma-db/tagma/internal/pbft/message"

// debtSpan is longer than any base timeout, so that a debt at the primary could cost it its view.
const debtSpan = 700 * millisecond

// fitsShare implements pbft.Shares. The hostile client exceeds its share for two thirds of the time,
// and the nodes disagree on when.
func (n *node) fitsShare(q *message.Request, force bool) bool {
	if n.w.slowStores().censors(n, q) {
		return false
	}
	h := n.w.hostile
	if force || h == nil || q.Client != h.confined[0].Public() || (int(n.w.now/debtSpan)+n.slot)%3 == 0 {
		return true
	}
	n.w.mark("request beyond its share")
	return false
}
