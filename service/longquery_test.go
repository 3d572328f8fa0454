package service_test

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/service"
	"github.com/tagma-db/tagma/service/servicetest"
)

// pause holds the handlers that reach it, until the test resumes them.
type pause struct {
	reached context.Context
	reach   func()
	resumed context.Context
	resume  func()
}

func newPause(t *testing.T) (p pause) {
	p.reached, p.reach = context.WithCancel(t.Context())
	p.resumed, p.resume = context.WithCancel(t.Context())
	return p
}

func TestLongQueryIsNotOrderedAndDelaysNoWrite(t *testing.T) {
	const entries, lookups = 5000, 300
	s, notes := newAdder(), service.NewMap[int, string]("notes")
	fill, length := service.NewMethod[struct{}, bool]("fill"), service.NewQuery[string, int]("length")
	pauses := map[string]pause{"scan": newPause(t), "scan with position": newPause(t), "lookups": newPause(t)}
	fill.Handle(s, func(tx *service.Tx, _ struct{}) (bool, error) {
		for i := range entries {
			notes.Set(tx, i, "x")
		}
		notes.Set(tx, -1, strings.Repeat("x", 256<<10))
		return true, nil
	})
	length.Handle(s, func(v service.View, how string) (count int, _ error) {
		if how == "lookups" { // they cost more than a worker may spend on the key-value store
			for range lookups {
				note, _ := notes.Get(v, -1)
				count += len(note)
			}
		} else {
			for _, note := range notes.From(v, 0) {
				count += len(note)
			}
		}
		pauses[how].reach()
		<-pauses[how].resumed.Done()
		return count, nil
	})
	cluster := servicetest.Start(t, s)
	ctx, c, other := t.Context(), cluster.Client(), cluster.Client().Keyspace("other")
	shows(t, "true <nil>")(fill.Call(ctx, c, struct{}{}))

	for how, want := range map[string]int{"scan": entries, "scan with position": entries, "lookups": lookups * 256 << 10} {
		var query sync.WaitGroup
		query.Go(func() {
			defer pauses[how].reach()
			var got int
			var err error
			if how == "scan with position" {
				got, _, err = length.CallWithPosition(ctx, c, how)
			} else {
				got, err = length.Call(ctx, c, how)
			}
			if _, ordered := c.Reads(); got != want || err != nil || ordered != 0 {
				t.Errorf("%s: got %d, want %d; %d reads are ordered: %v", how, got, want, ordered, err)
			}
		})
		<-pauses[how].reached.Done()
		_, err := add.Call(ctx, other, 1)
		pauses[how].resume()
		if query.Wait(); err != nil {
			t.Fatalf("%s: a write beside the query: %v", how, err)
		}
	}
}
