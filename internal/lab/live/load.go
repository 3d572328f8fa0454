package live

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/kv"
)

const (
	ledgerWriters = 8
	opTime        = 15 * time.Second // for an operation; beyond it its outcome is unknown
	bulkKeys      = 64
	bulkValue     = 256 << 10
)

// load is what clients do all the time: a ledger, and one history after the other.
type load struct {
	dir     string
	ledger  *ledger
	clients []*client.Client
	stop    context.CancelFunc
	running sync.WaitGroup

	overwritten                 atomic.Int64 // by the busy callers
	histories, steps, undecided atomic.Int64
	mu                          sync.Mutex
	err                         error // the first violation
}

// startLoad begins; each caller begins an operation a period, or, if that is 0 or
// shorter than one takes, when the last has ended. Busy callers overwrite small
// values. The name, which may be empty, keeps the keyspaces of several loads of one
// cluster apart.
func startLoad(ctx context.Context, dir, name string, busy int, period time.Duration) (*load, error) {
	l := &load{dir: dir}
	for _, keyspace := range []string{name + "ledger", name + "registers"} {
		c, err := client.Open(client.Options{Dir: dir, Keyspace: keyspace, Timeout: opTime})
		if err != nil {
			return nil, err
		}
		l.clients = append(l.clients, c)
	}
	l.ledger = newLedger(l.clients[0], ledgerWriters)
	ctx, l.stop = context.WithCancel(ctx)
	for writer := range ledgerWriters {
		l.running.Go(func() { l.ledger.write(ctx, writer, &pace{period: period}) })
	}
	for caller := range busy {
		l.running.Go(func() { l.overwrite(ctx, caller, &pace{period: period}) })
	}
	l.running.Go(func() {
		for number := 0; ctx.Err() == nil; number++ {
			h := record(ctx, l.clients[1], number, period)
			l.running.Go(func() { l.judge(h) })
		}
	})
	return l, nil
}

// overwrite puts a hundred keys again and again until ctx ends.
func (l *load) overwrite(ctx context.Context, caller int, pace *pace) {
	for i := 0; pace.wait(ctx); i++ {
		put := kv.Put{Key: fmt.Appendf(nil, "busy/%d/%d", caller, i%100), Value: make([]byte, 128)}
		if _, _, err := l.clients[0].Put(ctx, put); err == nil {
			l.overwritten.Add(1)
		}
	}
}

// pace is when a caller may begin its next operation.
type pace struct {
	period time.Duration
	next   time.Time
}

// wait returns when the time has come; false if ctx ended.
func (p *pace) wait(ctx context.Context) bool {
	ok := async.Sleep(ctx, time.Until(p.next))
	p.next = time.Now().Add(p.period)
	return ok
}

func (l *load) judge(h *history) {
	err := h.check(l.dir)
	l.histories.Add(1)
	l.steps.Add(int64(len(h.ops)))
	if errors.Is(err, errUndecided) {
		l.undecided.Add(1)
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err == nil {
		l.err = err
	}
}

// failed is the first history that is not linearizable.
func (l *load) failed() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

// check reads the ledger from the given rows on.
func (l *load) check(ctx context.Context, from []int) (balance, error) {
	b, err := l.ledger.read(ctx, from)
	if err == nil && b.First != "" {
		err = &testbed.Violation{What: fmt.Sprintf("%d acknowledged writes lost, %d done twice, %d wrong; first %s", b.Lost, b.Duplicates, b.Wrong, b.First), Dir: l.dir}
	}
	return b, errors.Join(err, l.failed())
}

// bulk writes large values, four at once, until enough says so.
func (l *load) bulk(ctx context.Context, enough func(written int) bool) error {
	var group sync.WaitGroup
	var written atomic.Int64
	for caller := range 4 {
		group.Go(func() {
			for i := caller; ctx.Err() == nil && !enough(int(written.Load())); i += 4 {
				value := make([]byte, bulkValue)
				copy(value, fmt.Sprint(i))
				if _, _, err := l.clients[0].Put(ctx, kv.Put{Key: fmt.Appendf(nil, "bulk/%d", i%bulkKeys), Value: value}); err == nil {
					written.Add(bulkValue)
				}
			}
		})
	}
	group.Wait()
	return ctx.Err()
}

// compact forgets the store's history: the rows of older values.
func (l *load) compact(ctx context.Context) error {
	_, revision, err := l.clients[0].Range(ctx, kv.Range{Interval: kv.Interval{Key: []byte("bulk/")}, Limit: 1})
	if err != nil {
		return err
	}
	return l.clients[0].Compact(ctx, revision)
}

// live is the bytes of all keys and values that there are.
func (l *load) live(ctx context.Context) (size int, err error) {
	for _, c := range l.clients {
		err = errors.Join(err, c.Pages(ctx, kv.Range{Interval: kv.Interval{Key: []byte{0}, End: []byte{0}}}, func(page kv.RangeReply, _ int64) error {
			for _, pair := range page.KVs {
				size += len(pair.Key) + len(pair.Value)
			}
			return nil
		}))
	}
	return size, err
}

// end stops the callers and waits until all histories are judged; the clients stay.
func (l *load) end() {
	l.stop()
	l.running.Wait()
}

func (l *load) close() {
	l.end()
	for _, c := range l.clients {
		c.Close()
	}
}
