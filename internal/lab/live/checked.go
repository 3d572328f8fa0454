package live

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// checkedKeyspaces are those of startLoad.
var checkedKeyspaces = []string{"ledger", "registers"}

// checked is a worker's job: the ledger and histories of a load, with large values beside
// them and a watch on each keyspace. It runs from its first step to its second, which ends
// with a checkedReport.
type checked struct {
	Dir    string
	Period time.Duration // of each caller
}

type checkedReport struct {
	Acknowledged, Unknown int // writes of the ledger
	Histories, Undecided  int
	Revisions             int64  // that the watches delivered
	Violation             string // empty if there is none
}

func (j *checked) work(ctx context.Context, s steps) error {
	var watchers []*watcher
	for _, keyspace := range checkedKeyspaces {
		c, err := client.Open(client.Options{Dir: j.Dir, Keyspace: keyspace, Timeout: opTime})
		if err != nil {
			return err
		}
		defer c.Close()
		w, err := startWatcher(ctx, c)
		if err != nil {
			return err
		}
		watchers = append(watchers, w)
	}
	if err := done(s, struct{}{}); err != nil {
		return err
	}
	l, err := startLoad(ctx, j.Dir, "", 0, j.Period)
	if err != nil {
		return err
	}
	defer l.close()
	writing, stop := context.WithCancel(ctx)
	var large sync.WaitGroup
	large.Go(func() { overwriteLarge(writing, l.clients[0], watchers[0]) })
	<-s.next
	stop()
	large.Wait()
	l.end()
	b, err := l.check(ctx, make([]int, ledgerWriters))
	r := checkedReport{Acknowledged: b.Acknowledged, Unknown: b.Unknown, Histories: int(l.histories.Load()), Undecided: int(l.undecided.Load())}
	for _, w := range watchers {
		err = errors.Join(err, w.finish(ctx))
		r.Revisions += w.revision.Load()
	}
	if err != nil {
		r.Violation = err.Error()
	}
	return done(s, r)
}

// overwriteLarge puts two values of 64 KiB a second, and compacts what the watch has seen
// after each round through the keys. Faults make some of these calls fail.
func overwriteLarge(ctx context.Context, c *client.Client, w *watcher) {
	value, pace := make([]byte, 64<<10), pace{period: 500 * time.Millisecond}
	for i := 1; pace.wait(ctx); i++ {
		_, _ = rand.Read(value)
		_, _, _ = c.Put(ctx, kv.Put{Key: fmt.Appendf(nil, "bulk/%d", i%bulkKeys), Value: value})
		if i%bulkKeys == 0 {
			_ = c.Compact(ctx, w.revision.Load())
		}
	}
}
