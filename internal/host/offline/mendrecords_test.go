package offline

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/kv"
)

func listsKind(items []loss.Item, kind loss.Kind) bool {
	return slices.ContainsFunc(items, func(x loss.Item) bool { return x.Kind == kind })
}

// Only the usage row says that the remaining keys are deleted.
func TestLossOfUsageDuringADeletionListsTheRemainingKeys(t *testing.T) {
	x := newTable(t, 0, 0)
	x.FillBeyondADeletionStep(left)
	x.Expect(kv.CodeOK, left, kv.Drop{})
	if items := x.lose(left, partSessions, usageRow).Finish(); !listsKind(items, loss.Key) {
		t.Errorf("deleted keys have returned, and the list is %+v", items)
	}
}

// A session whose record has survived has really expired, so its request has not run.
func TestRequestOfAKnownExpiredSessionPutsNothingInDoubt(t *testing.T) {
	x := newTable(t, 0, 0)
	x.Expect(kv.CodeOK, left, puts("k", "first"))
	lo := append(prefixOf(left, partSessions), rowResult)
	m, err := x.offline().Mend(loss.Damage{Spans: []loss.Span{{Lo: lo, Hi: after(lo)}}}, kv.Machine{}.Mender(), nil)
	if err != nil {
		t.Fatal(err)
	}
	x.Wall += x.Sessions.Expiry + 1
	if p := x.Ask(x.Next(left, 2, puts("k", "late").Encode())); p.Status != message.Expired {
		t.Fatalf("the late request gets %v", p.Status)
	}
	requireLost(t, m)
}

// The log may repeat a request before any other has renewed the session's record.
func TestLostSessionRemembersWhatItsResultsShow(t *testing.T) {
	x := newTable(t, 0, 0)
	first := x.Next(left, 2, puts("k", "first").Encode())
	x.Ask(first)
	m := x.lose(left, partSessions, string([]byte{rowSession}))
	if x.Batch(first); x.version(left) != 2 {
		t.Errorf("I3: one put has led to revision %d", x.version(left))
	}
	requireLost(t, m)
}

// The results begin after the last acknowledged request, so the numbers below them have run too.
func TestLostSessionRunsNoAcknowledgedRequestAgain(t *testing.T) {
	x := newTable(t, 0, 0)
	first := x.Next(left, 2, puts("k", "first").Encode())
	x.Ask(first)
	x.Expect(kv.CodeOK, left, puts("k", "second"))
	x.lose(left, partSessions, string([]byte{rowSession}))
	if x.Batch(first); x.version(left) != 3 {
		t.Errorf("I3: two puts have led to revision %d", x.version(left))
	}
}
