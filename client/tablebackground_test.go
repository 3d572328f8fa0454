package client

import (
	"context"
	"errors"
	"runtime/pprof"
	"strings"
	"testing"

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
			var stacks strings.Builder
			m.must(pprof.Lookup("goroutine").WriteTo(&stacks, 1))
			for stack := range strings.SplitSeq(stacks.String(), "\n\n") {
				if strings.Contains(stack, t.Name()) && strings.Contains(stack, owner) {
					t.Errorf("a goroutine of %s is still running:\n%s", owner, stack)
				}
			}
		}
	}
}
