package session

import (
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/rowdigest"
)

// The witnesses of a long read may vouch for its values by the digests of their rows (package rowdigest).
// Answers match only if they have the same form, so the question names it.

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
