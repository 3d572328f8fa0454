package compat

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// counters is a load that increments and reads one counter in each of some keyspaces.
// A counter is a key's version, so a put that executes twice or is lost shows.
type counters struct {
	t         *testing.T
	keyspaces []*client.Client
	halt      func()

	mu      sync.Mutex
	history [][]porcupine.Operation // by keyspace
	total   int
	longest time.Duration // of the increments since the last call of progress
}

func startCounters(t *testing.T, dir string, keyspaces, callers int) *counters {
	root, err := client.Open(client.Options{Dir: dir, Timeout: 3 * time.Minute})
	check(t, err)
	t.Cleanup(root.Close)
	l := &counters{t: t, history: make([][]porcupine.Operation, keyspaces)}
	for i := range keyspaces {
		l.keyspaces = append(l.keyspaces, root.Keyspace(fmt.Sprint("counter-", i)))
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for caller := range callers {
		running.Go(func() {
			for i, limit := caller, time.Tick(100*time.Millisecond); ctx.Err() == nil; i += callers {
				l.call(i%keyspaces, true)
				l.call((i+1)%keyspaces, false)
				<-limit
			}
		})
	}
	l.halt = func() { cancel(); running.Wait() }
	t.Cleanup(l.halt)
	l.progress("the start")
	return l
}

// call records the counter's value before the operation.
func (l *counters) call(keyspace int, increment bool) {
	key := []byte("counter")
	read := kv.Range{Interval: kv.Interval{Key: key}}
	txn := kv.Txn{Then: []kv.Op{read}}
	if increment {
		txn.Then = append(txn.Then, kv.Put{Key: key})
	}
	began := time.Now()
	reply, _, err := l.keyspaces[keyspace].Txn(l.t.Context(), txn)
	took := time.Since(began)
	if err != nil {
		l.t.Errorf("keyspace %d: %v", keyspace, err)
		return
	}
	var before int64
	for _, pair := range reply.Replies[0].(kv.RangeReply).KVs {
		before = pair.Version
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	at := began.Sub(processStart)
	l.history[keyspace] = append(l.history[keyspace], porcupine.Operation{Input: increment, Output: before, Call: int64(at), Return: int64(at + took)})
	if increment {
		l.total, l.longest = l.total+1, max(l.longest, took)
	}
}

var processStart = time.Now()

// progress waits until about every counter was incremented again.
func (l *counters) progress(after string) {
	l.t.Helper()
	l.mu.Lock()
	want := l.total + max(len(l.keyspaces), 12)
	l.mu.Unlock()
	testcluster.Await(l.t, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.total < want {
			return fmt.Errorf("no progress after %s", after)
		}
		l.t.Logf("%s: %d increments so far, the slowest took %v", after, l.total, l.longest.Round(time.Millisecond))
		l.longest = 0
		return nil
	})
}

// verify stops the load and checks that each history, with a final read, is linearizable.
func (l *counters) verify() {
	l.halt()
	model := porcupine.Model{Init: func() any { return int64(0) }, Step: func(state, increment, saw any) (bool, any) {
		if increment.(bool) {
			return saw == state, state.(int64) + 1
		}
		return saw == state, state
	}}
	for i := range l.keyspaces {
		if l.call(i, false); !porcupine.CheckOperations(model, l.history[i]) {
			l.t.Errorf("the history of keyspace %d is not linearizable: %v", i, l.history[i])
		}
	}
}
