package host

import (
	"errors"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/storage"
)

func numberedRow(i int) []byte { return fmt.Appendf([]byte{engine.SpaceRows}, "%040d", i) }

// storeOfRows returns a store of 600 rows with one value, and its root. The rows in wrong then get another value.
func storeOfRows(t *testing.T, value string, wrong ...int) (Store, wire.Digest) {
	return storeOfSize(t, 600, value, wrong...)
}

func storeOfSize(t *testing.T, rows int, value string, wrong ...int) (Store, wire.Digest) {
	o := Options{Config: &message.Config{}, Store: storage.NewMemRows()}
	s := newLocalState(&o)
	if err := s.open(&o, 0); err != nil {
		t.Fatal(err)
	}
	defer s.close()
	for i := range rows {
		s.Rows.Write(engine.Set, numberedRow(i), []byte(value))
	}
	s.Replace(exec.Record{Seq: 7})
	root := s.checkpoint(true).root
	s.saveExecuted()
	for _, i := range wrong {
		o.Store.Set(numberedRow(i), []byte("outdated"))
	}
	o.Store.Commit(s.Seq)
	return o.Store, root
}

// combineFrom runs a Combiner into an empty store for up to 30 s. A nil source is silent.
func combineFrom(t *testing.T, root wire.Digest, sources ...Store) (c *Combiner, done bool, err error) {
	queue := &fetchQueue{}
	if c, err = OpenCombiner(Options{Config: &message.Config{}, Store: storage.NewMemRows(), Outbox: queue}, root, len(sources), 1); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	for now := message.Ticks(0); now < 30*askTime && !done && err == nil; now += 10 {
		for done, err = c.Tick(now); len(*queue) > 0; *queue = (*queue)[1:] {
			if q := (*queue)[0]; sources[q.source] != nil {
				c.Receive(q.source, OpenFragments(sources[q.source], 0).Serve(c.at.cfg, q.source, q.frame))
			}
		}
	}
	return c, done, err
}

func TestCombinerTakesOnlyCertifiedItems(t *testing.T) {
	liar, _ := storeOfRows(t, "false")
	first, root := storeOfRows(t, "true", 5, 300)
	second, _ := storeOfRows(t, "true", 6, 599)
	c, done, err := combineFrom(t, root, liar, nil, first, second)
	if !done || err != nil {
		t.Fatalf("done: %t, %v", done, err)
	}
	if got, err := OpenFragments(c.state.store, 0).head.Root(), c.state.Rows.Verify(); got != root || err != nil {
		t.Errorf("the store has the root %v, want %v: %v", got, root, err)
	}
}

func TestCombinerGivesUpOnlyWhenAllHaveAnswered(t *testing.T) {
	liar, _ := storeOfRows(t, "false")
	first, root := storeOfRows(t, "true", 5, 300, 400)
	second, _ := storeOfRows(t, "true", 6, 300, 400)
	for want, sources := range map[string][]Store{"2 of its rows": {liar, first, second}, "the roots of its trees": {liar}} {
		_, _, err := combineFrom(t, root, sources...)
		if lost, ok := errors.AsType[*LostError](err); !ok || lost.Items != want {
			t.Errorf("got %v, want the loss of %s", err, want)
		}
	}
	if c, done, err := combineFrom(t, root, first, nil); done || err != nil || c.Awaits(0) || !c.Awaits(1) {
		t.Errorf("beside a silent source: done %t, %v; it awaits the first: %t, the second: %t", done, err, c.Awaits(0), c.Awaits(1))
	}
}

// The search pauses once a window of rows is missing, and never goes on if no source has them.
func TestCombinerGivesUpInMidSearch(t *testing.T) {
	all := make([]int, rowWindow+100)
	for i := range all {
		all[i] = i
	}
	source, root := storeOfSize(t, len(all), "true", all...)
	_, _, err := combineFrom(t, root, source)
	if lost, ok := errors.AsType[*LostError](err); !ok || lost.Items != fmt.Sprintf("at least %d of its rows", rowWindow) {
		t.Errorf("got %v, want the loss of a window of rows", err)
	}
}
