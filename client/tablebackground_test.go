package client

import (
	"context"
	"errors"
	"runtime/pprof"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

// A goroutine that outlived its call would read the caller's keys while the caller reuses them.
func TestTableReadsLeaveNoGoroutineBehind(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table, _ := m.longTable(TableLayout{Shards: 2})
	for owner, stopEarly := range map[string]func(keys kv.Interval){
		"(*tableMerge)": func(keys kv.Interval) {
			err := table.Pages(t.Context(), kv.Range{Interval: keys}, func(kv.RangeReply, int64) error { return errStopped })
			if !errors.Is(err, errStopped) {
				t.Fatal(err)
			}
		},
		"(*tableWatch)": func(keys kv.Interval) {
			for _, err := range table.Watch(t.Context(), keys, TableWatchOptions{WatchOptions: WatchOptions{From: 1}}) {
				m.must(err)
				break
			}
		},
	} {
		for range 10 {
			keys := kv.Prefix([]byte("q/"))
			pprof.Do(t.Context(), pprof.Labels("test", t.Name()), func(context.Context) { stopEarly(keys) })
			clear(keys.Key) // for the race detector
			clear(keys.End)
			requireEnded(t, owner)
		}
	}
}

// requireEnded fails if a goroutine that is labelled with the test's name runs a method of owner.
func requireEnded(t *testing.T, owner string) {
	t.Helper()
	var stacks strings.Builder
	if err := pprof.Lookup("goroutine").WriteTo(&stacks, 1); err != nil {
		t.Fatal(err)
	}
	for stack := range strings.SplitSeq(stacks.String(), "\n\n") {
		if strings.Contains(stack, t.Name()) && strings.Contains(stack, owner) {
			t.Errorf("a goroutine of %s is still running:\n%s", owner, stack)
		}
	}
}

func TestTableWatchLeavesNoGoroutineBehindAfterASplit(t *testing.T) {
	for range 10 {
		m := newModel(t, protocol.Newest)
		table := m.create(byFirstPart)
		watch := table.Watch(t.Context(), allKeys, TableWatchOptions{})
		m.splitAll(2)
		m.fill(table, 8, 1)
		pprof.Do(t.Context(), pprof.Labels("test", t.Name()), func(context.Context) {
			for _, err := range watch {
				m.must(err)
				break
			}
		})
		requireEnded(t, "(*tableWatch)")
	}
}

// A scan that waited for its read-ahead without cancelling it would deadlock here.
func TestTableReadsCancelTheirReadAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, protocol.Newest)
		table := m.create(byFirstPart)
		m.fill(table, 8, kv.MaxPayload/2)
		for range pagesInFlight { // other long reads are pending
			table.home.reads.pages <- struct{}{}
		}
		err := table.Pages(t.Context(), kv.Range{Interval: allKeys}, func(kv.RangeReply, int64) error { return errStopped })
		if !errors.Is(err, errStopped) {
			t.Fatal(err)
		}
	})
}
