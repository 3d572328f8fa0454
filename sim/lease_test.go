package sim

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
)

// TestLeaseEndsByItself: nobody asks for anything, and a key goes with its lease when
// its time has come, also if the primary says nothing any more. Until then the group
// is silent [I10]; from protocol 2 on it checks for outages meanwhile.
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
			s := newStageAt(t, 1)
			for _, op := range []kv.Op{kv.Grant{ID: 7, TTL: ttl}, kv.Put{Key: []byte("k"), Value: []byte("v"), Lease: 7}} {
				s.order(op)
				s.hand()
				s.pass(everything)
				s.answers(0, 1, 2, 3)
				s.written()
			}
			granted, messages := s.now, 0
			for s.actors[1].host.Due() != 0 {
				s.tick(c.live...)
				if messages += len(s.mail); s.now == granted+ttl*50 { // half time
					messages = 0
				} else if s.now == granted+ttl*100-1 && messages != 0 {
					t.Fatalf("I10: %d messages while nothing is due", messages)
				}
				s.pass(func(from, to int, _ message.Kind) bool {
					return slices.Contains(c.live, from) && slices.Contains(c.live, to)
				})
				if s.now > granted+ttl*100+message.Ticks(c.late) {
					t.Fatal("I9: the lease lives on")
				}
			}
			if s.now < granted+ttl*100 {
				t.Fatalf("ended after %d ticks", s.now-granted)
			}
			s.read()
			s.hand(c.live...)
			s.answers(c.live...)
			if r, err := kv.DecodeResult(s.done[0].Result); err != nil || r.Reply.(kv.RangeReply).Count != 0 {
				t.Fatalf("the key is still there: %+v, %v", r, err)
			}
		})
	}
}
