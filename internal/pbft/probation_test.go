package pbft

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// A busy backup otherwise waits a quarter of the view timeout for the client's copy, and blames the primary for that time.
func TestBackupOnProbationFetchesAtOnceWhicheverPartOfAProposalComesLast(t *testing.T) {
	for _, batchFirst := range []bool{true, false} {
		c := newCongested(t)
		c.r.SetBusy(true)
		c.r.monitor.period.probation = true
		missing := c.request(1, 1).Frame().Digest()
		batch := c.plain(message.KindBatch, wire.NoAuthor, message.Encode(&message.Batch{Time: c.wall, Requests: []wire.Digest{missing}}))
		first, last := batch, c.signed(message.KindPrePrepare, 0, message.Encode(message.Vote{Seq: 1, Digest: batch.Digest()}))
		if !batchFirst {
			first, last = last, first
		}
		c.give(0, first)
		var e Effects
		c.r.Step(Received{0, c.msg(t, last)}, &e)
		c.r.Step(Flush{}, &e)
		fetches := slices.ContainsFunc(e.Eager, func(s message.Send) bool {
			fetch, ok := message.Body(c.msg(t, s.Frame).Message).(*message.Fetch)
			return ok && s.To == 0 && slices.Contains(fetch.Digests, missing)
		})
		if !fetches {
			t.Errorf("the backup does not ask the primary for the request; the batch came first: %t", batchFirst)
		}
	}
}
