package host

import (
	"bytes"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/rowdigest"
	"github.com/tagma-db/tagma/kv"
)

const briefFrom = 1 << 15 // in Read.Full: replica 0 sends only a short result

// askFor returns the answer to a long read with row digests. full is the replica that is to send the result.
func (r *indexedReader) askFor(op kv.Op, full int) *message.ReadAnswer {
	r.nonce++
	point := message.ReadPoint{Long: true, RowDigests: true}
	r.reads = nil
	r.round((&message.Read{Nonce: r.nonce, Full: full, Keyspace: []byte("space"), Ops: [][]byte{op.Encode(), point.Encode()}}).Frame(r.cfg))
	return r.reads[0]
}

func TestWitnessesVouchForThePageThatTheSenderSends(t *testing.T) {
	r := newIndexedReader(t)
	r.run(kv.Grant{ID: 7, TTL: 1000})
	for i, size := range []int{0, 512, 513, 3000, 200 << 10, 100 << 10, 5, 900} {
		r.run(kv.Put{Key: numberedKey(i), Value: bytes.Repeat([]byte{byte(i)}, size), Lease: int64(i % 2 * 7)})
	}
	r.run(kv.Put{Key: numberedKey(3), Value: make([]byte, 700)})
	for name, c := range map[string]struct {
		op       kv.Range
		outlined bool
	}{
		"whole":             {kv.Range{Interval: numberedKeys}, true},
		"one short outline": {kv.Range{Interval: kv.Key(numberedKey(2))}, true},
		"cut by its size":   {kv.Range{Interval: numberedKeys, Part: true}, true},
		"cut by its limit":  {kv.Range{Interval: numberedKeys, Limit: 4, NoCount: true}, true},
		"descending":        {kv.Range{Interval: numberedKeys, Descending: true, NoCount: true}, true},
		"of the past":       {kv.Range{Interval: numberedKeys, Revision: 6, MinMod: 3}, true},
		"keys only":         {kv.Range{Interval: numberedKeys, KeysOnly: true}, false},
		"sorted":            {kv.Range{Interval: numberedKeys, SortBy: kv.TargetMod}, false},
	} {
		sent := r.askFor(c.op, 0)
		page, outlined := sent.CutPage()
		result := sent.Items[0].Result
		if !bytes.Equal(result, r.send(c.op, &message.ReadPoint{Long: true}).Items[0].Result) || outlined != c.outlined || !sent.OffersRowDigests() {
			t.Fatalf("%s: the result differs from that with plain digests, or outlined is %v", name, outlined)
		}
		want := message.ResultDigest(result)
		if outlined {
			want, _ = rowdigest.SumResult(result, page)
		}
		if witness := r.askFor(c.op, 1).Items[0]; witness.Digest != want && (outlined || !bytes.Equal(witness.Result, result)) {
			t.Errorf("%s: a witness sends %v and %d bytes, want %v", name, witness.Digest, len(witness.Result), want)
		}
		if brief := r.askFor(c.op, briefFrom).Items[0]; brief.Digest != want && !bytes.Equal(brief.Result, result) {
			t.Errorf("%s: a brief answer has %v, want %v", name, brief.Digest, want)
		}
	}
}

// Otherwise a witness would vouch for a page that no replica sends, and would look up rows for nothing.
func TestAWitnessPaysAsMuchAsTheSender(t *testing.T) {
	r := newIndexedReader(t)
	for i := range 5 {
		r.run(kv.Put{Key: numberedKey(i), Value: make([]byte, 100<<10)})
	}
	var work [2]int
	for sender := range work {
		r.work = 0
		r.askFor(kv.Range{Interval: numberedKeys}, sender)
		work[sender] = r.work
	}
	if work[0] == 0 || work[1] != work[0] {
		t.Errorf("the sender charges %d units of work, and a witness %d", work[0], work[1])
	}
}
