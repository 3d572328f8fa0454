package revert

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// congestedRows refuses the first write, and every write beside two others.
type congestedRows struct {
	rows
	inFlight, writes atomic.Int64
}

func (r *congestedRows) Txn(ctx context.Context, op kv.Txn) (kv.TxnReply, int64, error) {
	if !kv.ReadOnly(op) {
		defer r.inFlight.Add(-1)
		if r.inFlight.Add(1) > 2 || r.writes.Add(1) == 1 {
			return kv.TxnReply{}, 0, client.ErrConflict
		}
	}
	return r.rows.Txn(ctx, op)
}

func TestConflictsSlowARevertDown(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, 1, nil), aKeyspace)
	w.write(numbered(40, "good"))
	at, _ := w.transfer()
	w.write(numbered(40, "bad"))
	p, target := w.plan(Span{At: at}), w.target()
	target.rows = &congestedRows{rows: target.rows}
	reported := int64(0)
	report := func(Result) error { reported++; return nil }
	counts, err := target.Run(t.Context(), p, Options{Write: true, Report: report})
	if want := (Counts{Put: 43, Deleted: 1}); err != nil || counts != want || reported != p.Keys() {
		t.Errorf("the run reports %d keys, and gives %+v and %v, want %+v", reported, counts, err, want)
	}
}

func TestWindowRepeatsOnlyWhatCertainlyFailedAndNotForEver(t *testing.T) {
	unknown := &client.Error{Outcome: client.OutcomeUnknown, Err: client.ErrConflict}
	for failure, want := range map[error]int{client.ErrConflict: idleRounds, unknown: 1, client.ErrQuota: 1} {
		synctest.Test(t, func(t *testing.T) {
			w, calls := window{keysInFlight}, 0
			err := w.each(t.Context(), 1, func(int) error { calls++; return failure })
			if !errors.Is(err, failure) || calls != want {
				t.Errorf("%v: %d calls give %v, want %d calls", failure, calls, err, want)
			}
		})
	}
}
