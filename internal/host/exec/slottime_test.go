package exec

import (
	"reflect"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// The slot in which a lease expires deletes its keys before it runs any request, also tentatively [I5].
func TestTentativeSeesTheExpiriesOfItsSlot(t *testing.T) {
	x := newTable(t, 0, 0)
	x.expect(kv.CodeOK, left, kv.Grant{ID: 7, TTL: kv.MinTTL})
	x.expect(kv.CodeOK, left, kv.Put{Key: []byte("leader"), Value: []byte("old"), Lease: 7})
	takeOver := puts("leader", "new")
	takeOver.Compares = []kv.Compare{kv.Absent([]byte("leader"))}
	for end := x.wall + 1000*(kv.MinTTL+2); x.wall < end; x.wall += 250 {
		batch := []*message.Request{x.next(left, 2, takeOver.Encode())}
		early := x.tentative(batch...)
		if final := x.batch(batch...); !reflect.DeepEqual(early, final) {
			t.Fatalf("I5: in slot %d, the tentative replies are %+v, and the final ones %+v", x.state.Seq, early, final)
		}
	}
	x.requireValue(left, "leader", "new")
}

// A primary may date a batch before the agreed time. Only the agreed time decides whether a deadline
// has passed, because other keyspaces may already have been told that the part will never come [I20].
func TestDeadlineFollowsAgreedTime(t *testing.T) {
	for name, c := range map[string]struct {
		agreedMillis, batchMillis int64 // after the deadline
		want                      kv.Code
	}{
		"at the deadline":                     {0, 0, kv.CodeOK},
		"an earlier batch at the deadline":    {0, -900, kv.CodeOK},
		"a batch after the deadline":          {0, 1, kv.CodeDeadline},
		"a batch dated back to the deadline":  {1, 0, kv.CodeDeadline},
		"a batch dated before the deadline":   {900, -900, kv.CodeDeadline},
		"a batch too early for that deadline": {0, -twophase.Window - 1, kv.CodeDeadline},
	} {
		t.Run(name, func(t *testing.T) {
			x := newTable(t, 0, 0)
			manifest, parts := x.transaction(left, right, puts("a", "1"), puts("b", "2"))
			x.wall = manifest.Deadline + c.agreedMillis
			x.batch()
			x.wall = manifest.Deadline + c.batchMillis
			x.expect(c.want, left, parts[0])
			x.expect(c.want, right, parts[1])
		})
	}
}
