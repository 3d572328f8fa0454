package sim

import (
	"testing"

	"github.com/tagma-db/tagma/kv"
)

// TestLeaseEndsByItself: nobody asks for anything, and a key goes with its lease when
// its time has come, also if the primary says nothing any more.
func TestLeaseEndsByItself(t *testing.T) {
	const ttl = 20 // seconds
	for name, c := range map[string]struct {
		live []int
		late int // ticks after the end, at most
	}{
		"all":        {[]int{0, 1, 2, 3}, 2},
		"no primary": {[]int{1, 2, 3}, 2 + 100 + 100}, // the bound between clocks, and a view change
	} {
		t.Run(name, func(t *testing.T) {
			s := newStage(t)
			for _, op := range []kv.Op{kv.Grant{ID: 7, TTL: ttl}, kv.Put{Key: []byte("k"), Value: []byte("v"), Lease: 7}} {
				s.order(op)
				s.hand()
				s.pass(everything)
				s.answers(0, 1, 2, 3)
				s.written()
			}
			keysAfter := func(ticks int) int64 {
				for range ticks {
					s.tick(c.live...)
					s.pass(among(c.live))
				}
				s.read()
				s.hand(c.live...)
				s.answers(c.live...)
				if len(s.done) != 1 {
					t.Fatal("I9: a read gets no answer")
				}
				r, err := kv.DecodeResult(s.done[0].Result)
				if err != nil {
					t.Fatal(err)
				}
				return r.Reply.(kv.RangeReply).Count
			}
			if keysAfter(ttl*100-1) != 1 {
				t.Fatal("the lease has ended early")
			}
			if keysAfter(1+c.late) != 0 {
				t.Fatal("I9: the lease lives on")
			}
		})
	}
}
