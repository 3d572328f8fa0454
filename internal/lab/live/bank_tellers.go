package live

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/model"
)

// tellers is a worker's job: callers that transfer between random accounts until the process is
// killed. Each step reports the transfers since the last one.
type tellers struct {
	Dir               string
	Addresses         map[int]string
	Callers, Accounts int
	Period            time.Duration // of each caller
}

// transfers counts calls by their outcome.
type transfers struct {
	Committed, AcrossGroups, Unknown, NotDone int
	Failure                                   string // the last one
	Violation                                 string
}

func (t *transfers) add(more transfers) {
	t.Committed, t.AcrossGroups = t.Committed+more.Committed, t.AcrossGroups+more.AcrossGroups
	t.Unknown, t.NotDone = t.Unknown+more.Unknown, t.NotDone+more.NotDone
	t.Failure, t.Violation = cmp.Or(more.Failure, t.Failure), cmp.Or(t.Violation, more.Violation)
}

func (j *tellers) work(ctx context.Context, s steps) error {
	c, err := openBank(ctx, client.Options{Dir: j.Dir, Addresses: j.Addresses, Timeout: opTime})
	if err != nil {
		return err
	}
	defer c.Close()
	var mu sync.Mutex
	var unreported transfers
	for range j.Callers {
		go func() {
			for p := (pace{j.Period, time.Now().Add(rand.N(j.Period + 1))}); p.wait(ctx); {
				outcome := j.transfer(ctx, c)
				mu.Lock()
				unreported.add(outcome)
				mu.Unlock()
				if outcome.Committed == 0 {
					sleep(ctx, 100*time.Millisecond)
				}
			}
		}()
	}
	for err = done(s, struct{}{}); err == nil; {
		mu.Lock()
		recent := unreported
		unreported = transfers{}
		mu.Unlock()
		err = done(s, recent)
	}
	return err
}

func (j *tellers) transfer(ctx context.Context, c bankClient) (t transfers) {
	keys, err := model.Transfer(ctx, c.table, j.Accounts)
	if _, bad := errors.AsType[*model.Violation](err); bad {
		t.Violation = err.Error()
	}
	switch {
	case client.Unknown(err):
		t.Unknown, t.Failure = 1, err.Error()
	case err != nil:
		t.NotDone, t.Failure = 1, err.Error()
	case c.groupOf(keys[0]) != c.groupOf(keys[1]):
		t.Committed, t.AcrossGroups = 1, 1
	default:
		t.Committed = 1
	}
	return t
}

const (
	tellerProcesses = 4
	clientKillPause = 5 * time.Second
)

// branches runs the tellers' processes, and sums their reports.
type branches struct {
	job          tellers // of each
	acknowledged atomic.Int64
	sum          transfers
	kills        int
}

// run kills the processes in turn, with their transfers under way, and starts others.
func (b *branches) run(ctx, transferring context.Context) (err error) {
	var workers [tellerProcesses]*worker
	defer func() {
		for _, w := range workers {
			if w != nil {
				w.close()
			}
		}
	}()
	for killed := time.Now(); sleep(transferring, 250*time.Millisecond); {
		for i := range workers {
			if workers[i] == nil {
				if workers[i], err = startWorker(ctx, nil, job{Tellers: &b.job}); err != nil {
					return err
				}
			}
			if err := b.collect(workers[i]); err != nil {
				return err
			}
		}
		if i := b.kills % len(workers); time.Since(killed) > clientKillPause {
			workers[i].close()
			workers[i], b.kills, killed = nil, b.kills+1, time.Now()
		}
	}
	return nil
}

func (b *branches) collect(w *worker) error {
	w.next()
	recent, err := report[transfers](w)
	if b.sum.add(recent); recent.Violation != "" {
		return errors.New(recent.Violation)
	}
	b.acknowledged.Store(int64(b.sum.Committed))
	return err
}
