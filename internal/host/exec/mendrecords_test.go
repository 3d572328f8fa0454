package exec

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/kv"
)

func listsKind(items []loss.Item, kind loss.Kind) bool {
	return slices.ContainsFunc(items, func(x loss.Item) bool { return x.Kind == kind })
}

func (x *table) fillBeyondADeletionStep(keyspace []byte) {
	for first := 0; first < DeleteRows+100; first += 100 {
		var txn kv.Txn
		for i := range 100 {
			txn.Then = append(txn.Then, kv.Put{Key: fmt.Append(nil, first+i)})
		}
		x.expect(kv.CodeOK, keyspace, txn)
	}
}

// Only the usage row says that the remaining keys are deleted.
func TestLossOfUsageDuringADeletionListsTheRemainingKeys(t *testing.T) {
	x := newTable(t, 0, 0)
	x.fillBeyondADeletionStep(left)
	x.expect(kv.CodeOK, left, kv.Drop{})
	if items := x.lose(left, partSessions, string(usageKey)).Finish(); !listsKind(items, loss.Key) {
		t.Errorf("deleted keys have returned, and the list is %+v", items)
	}
}

// The pages that are not loaded yet may have the access rules.
func TestLossOfEveryTraceOfARestoreServesNoHalfOfIt(t *testing.T) {
	l := newRestoring(t)
	l.step(l.operator, l.begin, "")
	l.load(l.pages[:len(l.pages)-1])
	items := l.lose([]byte("space"), partSessions, string(usageKey), string(restoreKey)).Finish()
	if r, served := l.kv(get("key")); served && r.Code == kv.CodeOK || !listsKind(items, loss.Range) {
		t.Errorf("a read gets %+v, and the list is %+v", r, items)
	}
}

// A session whose record has survived has really expired, so its request has not run.
func TestRequestOfAKnownExpiredSessionPutsNothingInDoubt(t *testing.T) {
	x := newTable(t, 0, 0)
	x.expect(kv.CodeOK, left, puts("k", "first"))
	lo := slices.Concat(x.track().scope(left, partSessions).prefix, []byte{rowResult})
	m, err := x.Mend(loss.Damage{Spans: []loss.Span{{Lo: lo, Hi: after(lo)}}}, kv.Machine{}.Mender(), nil, func() {})
	if err != nil {
		t.Fatal(err)
	}
	x.wall += x.Sessions.Expiry + 1
	if p := x.ask(x.next(left, 2, puts("k", "late").Encode())); p.Status != message.Expired {
		t.Fatalf("the late request gets %v", p.Status)
	}
	requireLost(t, m)
}

// The log may repeat a request before any other has renewed the session's record.
func TestLostSessionRemembersWhatItsResultsShow(t *testing.T) {
	x := newTable(t, 0, 0)
	first := x.next(left, 2, puts("k", "first").Encode())
	x.ask(first)
	m := x.lose(left, partSessions, string([]byte{rowSession}))
	if x.batch(first); x.Version(left) != 2 {
		t.Errorf("I3: one put has led to revision %d", x.Version(left))
	}
	requireLost(t, m)
}

// The results begin after the last acknowledged request, so the numbers below them have run too.
func TestLostSessionRunsNoAcknowledgedRequestAgain(t *testing.T) {
	x := newTable(t, 0, 0)
	first := x.next(left, 2, puts("k", "first").Encode())
	x.ask(first)
	x.expect(kv.CodeOK, left, puts("k", "second"))
	x.lose(left, partSessions, string([]byte{rowSession}))
	if x.batch(first); x.Version(left) != 3 {
		t.Errorf("I3: two puts have led to revision %d", x.Version(left))
	}
}
