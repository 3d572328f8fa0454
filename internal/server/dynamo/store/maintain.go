package store

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
)

// Maintain visits one table in each tick, so an idle gateway costs the cluster a few reads a second however many tables
// there are. It starts a new round after roundTicks at the earliest.
const roundTicks = 10

// maxRequested bounds the tables that wait for a visit out of turn. Others get theirs in the next round.
const maxRequested = 1024

// tasks are the background tasks that run in a Store.
type tasks struct {
	requested chan string   // stored names of tables
	sweeping  chan struct{} // holds a token while a sweep reads a page, or rests after it
	indexing  chan struct{} // holds a token for each page of an index in progress
	all       sync.WaitGroup

	mu sync.Mutex
	// running has the tasks by table and name, and whether each was asked for again since it began.
	running map[[2]string]bool
}

// indexesAtOnce bounds the pages, and so the memory, of the indexes that a Store builds.
const indexesAtOnce = 4

func newTasks() tasks {
	return tasks{requested: make(chan string, maxRequested), sweeping: make(chan struct{}, 1), indexing: make(chan struct{}, indexesAtOnce), running: map[[2]string]bool{}}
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

// Maintain runs the background tasks of all tables that the key may write, until ctx ends.
// A key that may not list the tables maintains those that it has used.
func (s *Store) Maintain(ctx context.Context) {
	defer s.tasks.all.Wait()
	ticker := time.NewTicker(s.Tick)
	defer ticker.Stop()
	var round []string
	for ticks := roundTicks; ; {
		select {
		case <-ctx.Done():
			return
		case stored := <-s.tasks.requested:
			s.launch(ctx, stored, "visit", s.visit)
			continue
		case <-ticker.C:
			ticks++
		}
		if len(round) == 0 && ticks >= roundTicks {
			listed, _ := s.listed(ctx) // the next round tries again
			round, ticks = slices.Compact(slices.Sorted(slices.Values(append(listed, s.known()...)))), 0
		}
		if len(round) > 0 {
			s.launch(ctx, round[0], "visit", s.visit)
			round = round[1:]
		}
	}
}

// launch starts a task of a table. If it fails, a later visit starts it again.
func (s *Store) launch(ctx context.Context, stored, name string, task func(ctx context.Context, stored string) error) {
	s.tasks.start([2]string{stored, name}, func() {
		err := task(ctx, stored)
		if err == nil || ctx.Err() != nil || errors.Is(err, errLocked) || errors.Is(err, client.ErrNoTable) || Explain(err).Code == apierr.AccessDenied {
			return
		}
		s.Counts.Failures.Add(1)
		s.Log.Warn("a background task of a DynamoDB table has stopped, and will be repeated", "table", stored, "task", name, "error", err)
		_ = sleep(ctx, roundTicks*s.Tick) // requests must not make it fail any faster
	})
}

// visit starts the tasks that a table may need.
func (s *Store) visit(ctx context.Context, stored string) error {
	t, err := s.open(ctx, stored)
	if errors.Is(err, errHalfDeleted) || (err == nil && t.Schema.Deleting) {
		return s.finishDeletion(ctx, t)
	} else if err != nil {
		return err
	}
	if t.Schema.Settling || t.Schema.Pending() != nil {
		s.launch(ctx, stored, indexTask, s.changeIndexes)
	}
	if t.Schema.TTL != "" {
		s.launch(ctx, stored, expiredItems.name, func(ctx context.Context, stored string) error { return s.sweep(ctx, stored, expiredItems) })
	}
	s.launch(ctx, stored, expiredTokens.name, func(ctx context.Context, stored string) error { return s.sweep(ctx, stored, expiredTokens) })
	return nil
}
