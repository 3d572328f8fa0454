package compat

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// keyLoad writes new keys and reads them back through some build. Every call must succeed.
type keyLoad struct {
	cli     testcluster.CLI
	flags   []string     // that name the cluster, and the keyspace or table
	written atomic.Int64 // keys 1 to written were issued, and are acknowledged once stop returns
	stop    func()
	restart func(tagma string) // see startWith
}

func loadKey(i int64) string { return fmt.Sprintf("k%08d", i) }

// start has two callers write a key each per interval, with the key as its value.
func (l *keyLoad) start(t *testing.T, interval time.Duration, write putAndGet) {
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	l.stop = func() { cancel(); writers.Wait() }
	t.Cleanup(l.stop)
	for range 2 {
		writers.Go(func() {
			for limit := time.Tick(interval); ctx.Err() == nil; <-limit {
				key := loadKey(l.written.Add(1))
				if value, err := write(key); err != nil || value != key {
					t.Errorf("key %s: %v\n%s", key, err, value)
					return
				}
			}
		})
	}
}

// putAndGet writes a key, and reads it back.
type putAndGet = func(key string) (value string, err error)

// startWith is start for a load whose programs can be replaced. connect starts those of a build, which is then in l.cli.
func (l *keyLoad) startWith(t *testing.T, tagma string, interval time.Duration, connect func(tagma string) putAndGet) {
	l.restart = func(tagma string) {
		l.cli = testcluster.NewCLI(t, tagma)
		l.start(t, interval, connect(tagma))
	}
	l.restart(tagma)
}

// update goes on with the programs of another build, as an application does before the new protocol is enabled.
func (l *keyLoad) update(tagma string) {
	l.stop()
	l.restart(tagma)
}

func (l *keyLoad) args(command ...string) []string {
	return slices.Concat(command, l.flags, []string{"--timeout", "1m"})
}

func (l *keyLoad) run(args ...string) (string, error) {
	r := l.cli.Run(l.args(args...)...)
	return r.Text(), r.Err()
}

// startCommands uses the keyspace "load". Each call is a new process, so the rate is low.
func startCommands(t *testing.T, tagma, dir string) *keyLoad {
	l := &keyLoad{flags: []string{"--dir", dir, "--keyspace", "load"}}
	l.startWith(t, tagma, 200*time.Millisecond, func(string) putAndGet { return l.putAndGet })
	return l
}

func (l *keyLoad) putAndGet(key string) (string, error) {
	out, err := l.run("put", key, key)
	if err == nil {
		out, err = l.run("get", key)
	}
	return strings.TrimSuffix(strings.TrimPrefix(out, key+"\n"), "\n"), err
}

func (l *keyLoad) awaitProgress(t *testing.T) {
	t.Helper()
	l.expectProgress()(t)
}

// expectProgress returns a function that waits for ten more keys than the load has issued so far.
func (l *keyLoad) expectProgress() (await func(t *testing.T)) {
	want := l.written.Load() + 10
	return func(t *testing.T) {
		t.Helper()
		testcluster.Await(t, func() error {
			if t.Failed() {
				t.FailNow()
			}
			if got := l.written.Load(); got < want {
				return fmt.Errorf("the load is stuck at key %d", got)
			}
			return nil
		})
	}
}

func (l *keyLoad) stopAndVerify(t *testing.T) {
	t.Helper()
	l.stop()
	var want strings.Builder
	for i := range l.written.Load() {
		want.WriteString(strings.Repeat(loadKey(i+1)+"\n", 2))
	}
	if got, err := l.run("get", "k", "--prefix"); err != nil || got != want.String() {
		t.Fatalf("want %d acknowledged keys, got %v\n%s", l.written.Load(), err, got)
	}
	t.Logf("%d writes were acknowledged and kept", l.written.Load())
}
