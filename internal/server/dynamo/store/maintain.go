package store

import (
	"context"
	"errors"
	"strings"
	"sync"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
)

// visitTask starts the other tasks of a table.
const visitTask = "visit"

// maxRequested bounds the tables that wait for a visit out of turn. Others get theirs in the next round.
const maxRequested = 1024

// tasks are the background tasks that run in a Store.
type tasks struct {
	requested chan string   // stored names of tables
	sweeping  chan struct{} // holds a token while a sweep reads a page, or rests after it
	indexing  chan struct{} // holds a token for each page of an index in progress
	all       sync.WaitGroup
	// ended is told the result of each task.
	ended func(stored, name string, err error)
	// peers are the Stores of all keys of the gateway, this one included.
	peers []*Store

	mu sync.Mutex
	// running has the tasks by table and name, and whether each was asked for again since it began.
	running map[[2]string]bool
}

// indexesAtOnce bounds the pages, and so the memory, of the indexes that a Store builds.
const indexesAtOnce = 4

func newTasks() tasks {
	return tasks{requested: make(chan string, maxRequested), sweeping: make(chan struct{}, 1), indexing: make(chan struct{}, indexesAtOnce), running: map[[2]string]bool{},
		ended: func(string, string, error) {}}
}

// request asks for a visit to a table that is known to have work.
func (t *tasks) request(stored string) {
	select {
	case t.requested <- stored:
	default:
	}
}

// start runs a task, or has it run once more if it is running.
func (t *tasks) start(id [2]string, run func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, running := t.running[id]
	t.running[id] = running
	if !running {
		t.all.Go(func() {
			for again := true; again; again = t.finish(id) {
				run()
			}
		})
	}
}

func (t *tasks) finish(id [2]string) (again bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	again = t.running[id]
	if again {
		t.running[id] = false
	} else {
		delete(t.running, id)
	}
	return again
}

// serveRequests visits the tables that are known to have work, until ctx ends.
func (s *Store) serveRequests(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case stored := <-s.tasks.requested:
			s.launch(ctx, stored, visitTask, s.visit)
		}
	}
}

// launch starts a task of a table. If it fails, a later visit starts it again.
func (s *Store) launch(ctx context.Context, stored, name string, task func(ctx context.Context, stored string) error) {
	s.tasks.start([2]string{stored, name}, func() {
		err := task(ctx, stored)
		s.tasks.ended(stored, name, err)
		if err == nil || ctx.Err() != nil || errors.Is(err, errLocked) || errors.Is(err, client.ErrNoTable) || Explain(err).Code == apierr.AccessDenied {
			return
		}
		s.Counts.Failures.Add(1)
		s.Log.Warn("a background task of a DynamoDB table has stopped, and will be repeated", "table", stored, "task", name, "error", err)
		async.Sleep(ctx, roundTicks*s.Tick) // requests must not make it fail any faster
	})
}

// visit starts the tasks that a table may need.
func (s *Store) visit(ctx context.Context, stored string) error {
	if strings.HasSuffix(stored, purgeSuffix) {
		return s.purge(ctx, stored)
	}
	t, err := s.refresh(ctx, stored)
	if errors.Is(err, errHalfDeleted) || (err == nil && t.Schema.Deleting) {
		if err := s.mayTakeOver(ctx, t); err != nil {
			return err
		}
		return s.finishDeletion(ctx, t)
	} else if err != nil {
		return err
	}
	if t.Schema.Changing() {
		s.launch(ctx, stored, indexTask, s.changeIndexes)
	}
	if s.generationsAreDue(t) {
		s.launch(ctx, stored, generationsTask, s.followGenerations)
	}
	for _, w := range []sweep{expiredItems, expiredTokens, countedItems} {
		if w.wanted(s, t) && t.sweeps.mayBeDue(w) {
			s.launch(ctx, stored, w.name, func(ctx context.Context, stored string) error { return s.sweep(ctx, stored, w) })
		}
	}
	if err := s.restartAfterLoss(ctx, t); err != nil {
		return err
	}
	if err := s.expireStream(ctx, t); err != nil {
		return err
	}
	return s.restorePeriod(ctx, t)
}

// refresh is open, with one read instead of two if the table is cached and still exists.
func (s *Store) refresh(ctx context.Context, stored string) (*Table, error) {
	if known := s.cached(stored); known != nil {
		t, err := s.reload(ctx, known.handle)
		mayBeUnlinked := err == nil && t.Schema.Deleting
		if !mayBeUnlinked && !errors.Is(err, client.ErrNoTable) {
			return t, err
		}
	}
	return s.open(ctx, stored)
}
