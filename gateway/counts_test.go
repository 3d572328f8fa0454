package gateway

import (
	"testing"

	"github.com/tagma-db/tagma/kv"
)

// The cluster is rolled back between the two lists, and reaches the same revision with other keys.
func TestALaterPageTakesTheCountOfTheNewestList(t *testing.T) {
	var known counts
	countOf := func(from string, revision int64, reply kv.RangeReply) (count int64) {
		p := page{counts: &known, op: kv.Range{Interval: kv.Interval{Key: []byte(from), End: []byte("z")}, Limit: 1, Revision: revision}}
		p.yield = func(part kv.RangeReply, _ int64) error {
			count += part.Count
			return nil
		}
		if omits := p.read().NoCount; omits != (revision > 0) {
			t.Errorf("the page from %q has NoCount %v", from, omits)
		}
		must(t, p.done(p.part(reply, 7)))
		return count
	}
	for _, keys := range []int64{5, 9} {
		countOf("a", 0, kv.RangeReply{KVs: []kv.KV{{Key: []byte("a")}}, More: true, Count: keys})
		if got := countOf("a\x00", 7, kv.RangeReply{KVs: []kv.KV{{Key: []byte("b")}}, More: true}); got != keys-1 {
			t.Errorf("the second page of %d keys counts %d", keys, got)
		}
	}
}
