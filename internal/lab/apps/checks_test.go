package apps

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

// excusing is a harness that only grants some excuses.
type excusing struct {
	Harness
	granted []Excuse
}

func (h excusing) Excuses(e Excuse, _ model.Moment) bool { return slices.Contains(h.granted, e) }

var everyExcuse = []Excuse{Rebuilt, WrongClocks, NoRenewals, NodeDown, LostHistory}

// wantExcuses requires that a check finds a violation, except with each of some excuses.
func wantExcuses(t *testing.T, what string, check func(*Run) error, valid ...Excuse) {
	t.Helper()
	for _, e := range everyExcuse {
		if err := check(&Run{Harness: excusing{granted: []Excuse{e}}, steps: map[string]Step{}}); isViolation(err) == slices.Contains(valid, e) {
			t.Errorf("with excuse %d, %s gives %v", e, what, err)
		}
	}
}

func TestEachCheckHasOnlyItsOwnExcuses(t *testing.T) {
	wantExcuses(t, "the end of a watch", func(r *Run) error { return r.judgeWatchEnd(0, errors.New("compacted")) }, Rebuilt, LostHistory)
	wantExcuses(t, "a missed event", func(r *Run) error { return r.judgeWatchEnd(0, model.Watches.Violated("a gap")) })
	wantExcuses(t, "the early end of a lease", func(r *Run) error {
		return (&leaseholder{Run: r, promise: model.Lease{TTL: time.Hour, Renewed: time.Now()}}).checkEnded()
	}, Rebuilt, WrongClocks)
	step := func(private bool, result error) func(*Run) error {
		caller := func(*Run) Step { return func(context.Context) error { return result } }
		return func(r *Run) error { return r.NewCaller(Application{caller: caller, private: private})(t.Context()) }
	}
	wantExcuses(t, "a loss in a dataset", step(false, model.Durability.Violated("a loss")))
	wantExcuses(t, "a loss of private data", step(true, model.Durability.Violated("a loss")), Rebuilt)
	wantExcuses(t, "a refusal", step(false, kv.CodeMalformed))
}

func TestVerifiedReadMustHaveItsClientsPut(t *testing.T) {
	d := &Dataset{}
	d.Ledger.Write("k", "old")(model.Done)
	called := model.Now()
	d.Ledger.Write("k", "own")(model.Done)
	finding := func(value string, revision int64) func(*Run) error {
		return func(r *Run) error {
			return r.checkVerified(d, "k", kv.KV{Value: []byte(value), Mod: revision}, 8, called)
		}
	}
	wantExcuses(t, "the replaced value", finding("old", 7), Rebuilt)
	wantExcuses(t, "an invented value", finding("other", 8))
	wantExcuses(t, "its own value", finding("own", 8), everyExcuse...)
}

func TestAgentChecksTheOrderAndTheValuesOfEvents(t *testing.T) {
	a := &fleetAgent{mirror: model.Mirror{}}
	receive := func(key string, revision int64) error {
		return a.receive(client.Revision{Number: revision, Events: []kv.Event{{KV: kv.KV{Key: []byte(key), Value: []byte("v"), Mod: revision, Version: 1}}}})
	}
	if err := receive("a", 5); err != nil {
		t.Fatal(err)
	}
	if err := receive("b", 4); !isViolation(err) {
		t.Errorf("an earlier revision of another key gives %v", err)
	}
	for value, wrong := range map[string]bool{"v": false, "w": true} {
		if err := a.checkEvent(kv.Put{Key: []byte("a"), Value: []byte(value)}, 5); isViolation(err) != wrong {
			t.Errorf("the put of %q gives %v", value, err)
		}
	}
}

func TestLockPassesOnOnlyAfterAReleaseOrAnExpiry(t *testing.T) {
	for _, c := range []struct {
		after              time.Duration
		created            int64 // of the second answer; the first has 5
		released, violates bool
	}{
		{created: 6, violates: true}, {created: 6, released: true}, {created: 6, after: time.Minute},
		{created: 4, violates: true}, {created: 4, after: time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			var order lockOrder
			lease := model.Lease{TTL: time.Minute, Renewed: time.Now()}
			first := &lockTurn{Lease: lease, created: 5}
			if _, err := order.acquire(first); err != nil {
				t.Fatal(err)
			}
			first.released.Store(c.released)
			<-time.After(c.after)
			if _, err := order.acquire(&lockTurn{Lease: lease, created: c.created}); isViolation(err) != c.violates {
				t.Errorf("%+v gives %v", c, err)
			}
		})
	}
}
