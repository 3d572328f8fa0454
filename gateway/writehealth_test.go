package gateway

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// recordedLog may be read while it is written.
type recordedLog struct {
	mu   sync.Mutex
	text []byte
}

func (l *recordedLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, line...)
	return len(line), nil
}

func (l *recordedLog) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

func (l *recordedLog) match(pattern string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !regexp.MustCompile(pattern).Match(l.text) {
		return errors.New(pattern + " does not match the log:\n" + string(l.text))
	}
	return nil
}

func TestHealthChecksShareTheirTrials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var trials atomic.Int64
		m := &writeMonitor{wanted: make(chan struct{}, 1)}
		go m.run(t.Context(), nil, func(context.Context) error { trials.Add(1); return nil }, nil)
		for _, writing := range []bool{false, true} {
			<-time.After(time.Hour)
			for range 300 {
				if writing {
					m.record(nil)
					m.record(errors.New("a trial was slower than the writes"))
				}
				m.suspect()
				if err := m.check(t.Context()); err != nil {
					t.Fatal(err)
				}
				<-time.After(writeProofAge / 100)
			}
			if trials.Load() != 3 {
				t.Errorf("writing %t: %d trials, want 3", writing, trials.Load())
			}
		}
	})
}

func TestEachOutageIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var writeLog, roomLog, quorumLog recordedLog
		var failing atomic.Bool
		cause := errors.New("reason")
		writes, space, quorum := &writeMonitor{wanted: make(chan struct{}, 1)}, make(spaceLog, 1), newQuorumMonitor()
		go writes.run(t.Context(), writeLog.logger(), func(context.Context) error {
			if failing.Load() {
				return cause
			}
			return nil
		}, func() bool { return false })
		go space.run(t.Context(), roomLog.logger(), func(context.Context) (bool, error) { return failing.Load(), nil })
		go logQuorum(t.Context(), quorumLog.logger(), quorum, cause.Error)
		for range 2 {
			failing.Store(true)
			for range 5 {
				writes.suspect()
				space.note(cause)
				quorum.expire()
				<-time.After(time.Minute)
			}
			failing.Store(false)
			quorum.answered(0)
			<-time.After(time.Minute)
		}
		const want = `^(.*WARN.*cause=.*reason.*\n.*INFO.*after=5m.*\n){2}$`
		if err := errors.Join(writeLog.match(want), roomLog.match(want), quorumLog.match(want)); err != nil {
			t.Error(err)
		}
	})
}

func TestANewClusterIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log recordedLog
		var genesis atomic.Pointer[client.Genesis]
		old, rebuilt := &client.Genesis{Protocol: 5}, &client.Genesis{Protocol: 6}
		genesis.Store(old)
		go logSuccessions(t.Context(), log.logger(), genesis.Load)
		<-time.After(time.Minute)
		genesis.Store(rebuilt)
		<-time.After(time.Minute)
		if err := log.match(`^.*new cluster.* old_cluster=` + old.ID().String() + ` new_cluster=` + rebuilt.ID().String() + `\n$`); err != nil {
			t.Error(err)
		}
	})
}

// withoutPrepares keeps a group from ordering anything while it still answers reads.
type withoutPrepares struct {
	host.Outbox
	active *atomic.Bool
}

func (o withoutPrepares) ToReplica(id int, f *wire.Frame) {
	if !o.active.Load() || message.Kind(f.Kind) != message.KindPrepare {
		o.Outbox.ToReplica(id, f)
	}
}

func TestReadinessFollowsWrites(t *testing.T) {
	t.Parallel()
	var stalled atomic.Bool
	var log recordedLog
	genesis := testcluster.Genesis(4)
	genesis.Demo = true
	cluster := testcluster.Start(t, genesis, node.Options{Behave: func(_ *message.Config, _ int, _ auth.Signer, next host.Outbox, _ func(message.Ticks, func())) (host.Outbox, error) {
		return withoutPrepares{next, &stalled}, nil
	}})
	operator, impatient := cluster.Options, cluster.Options
	operator.Key, impatient.Timeout = cluster.Key("operator"), time.Second
	cluster.Submit(testcluster.Admin(t, operator), &directory.Configure{Name: "keyspace-quota", Value: "1MiB"})
	g, errNew := New(Options{Client: testcluster.Connect(t, impatient), Log: log.logger()})
	l, errListen := net.Listen("tcp", "127.0.0.1:0")
	if err := errors.Join(errNew, errListen); err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	defer serving.Wait()
	defer g.Close()
	serving.Go(func() { _ = g.Serve(l) })
	await := func(path string, code int, logged string) {
		t.Helper()
		testcluster.Await(t, func() error {
			_, _, _ = execute[kv.RangeReply](t.Context(), g, kv.Range{Interval: kv.Key([]byte("k"))}) // a read must not pass for a write
			w := httptest.NewRecorder()
			if g.Monitor().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://localhost"+path, nil)); w.Code != code {
				return errors.New(path + " answers " + w.Body.String())
			}
			return log.match(logged)
		})
	}

	stalled.Store(true)
	await("/readyz", 503, `writes fail.*timed out`)
	await("/health", 503, "")
	await("/health?serializable=true", 200, "")
	stalled.Store(false)
	await("/readyz", 200, "writes succeed again")

	testcluster.Await(t, func() error {
		_, _, _ = execute[kv.PutReply](t.Context(), g, kv.Put{Key: []byte("k"), Value: make([]byte, 256<<10)}) // until it is refused
		return log.match(`lack of space.*the keyspace's quota`)
	})
	await("/readyz", 200, "") // deletes must still reach the cluster
}
