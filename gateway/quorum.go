package gateway

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/kv"
)

const (
	quorumInterval = time.Second             // between reads that test for a quorum
	quorumTimeout  = 4500 * time.Millisecond // without an answer, after which the quorum counts as lost
)

// quorumMonitor tracks whether the cluster answers, which is what having a leader
// means to etcd's clients. Only agreed answers count, so one replica cannot sway it.
type quorumMonitor struct {
	rules rulesMonitor // fed by the same reads
	terms tokenTerms   // likewise
	shown shownRevision

	mu          sync.Mutex
	period      context.Context // cancelled when the quorum is lost, replaced when it returns
	endPeriod   context.CancelFunc
	lastAnswer  time.Time
	revision    int64 // the highest seen
	authEnabled bool  // as last seen
	authKnown   bool
}

// shownRevision is the highest revision that a response has had in its header, or that a poll has found.
type shownRevision struct{ atomic.Int64 }

func (s *shownRevision) raise(revision int64) {
	for old := s.Load(); revision > old && !s.CompareAndSwap(old, revision); {
		old = s.Load()
	}
}

func newQuorumMonitor() *quorumMonitor {
	m := &quorumMonitor{}
	m.period, m.endPeriod = context.WithCancel(context.Background())
	return m
}

// run monitors the cluster until ctx ends.
func (m *quorumMonitor) run(ctx context.Context, c *client.Client) {
	m.answered(0)
	go m.poll(ctx, c)
	for {
		if !async.Sleep(ctx, m.expire()) {
			return
		}
	}
}

func (m *quorumMonitor) poll(ctx context.Context, c *client.Client) {
	ticker := time.NewTicker(quorumInterval)
	defer ticker.Stop()
	for {
		shown := m.shown.Load()
		result, err := c.Execute(ctx, kv.Access{Do: kv.AccessStatus})
		if err == nil {
			rules, _ := result.Reply.(kv.AccessReply)
			m.terms.observe(rules.LoginPolicy())
			m.sawAuth(rules.Enabled)
			m.answered(result.Revision)
			m.shown.CompareAndSwap(shown, result.Revision) // it is lower if the keyspace was deleted
		}
		m.rules.observe(result, err) // last, because the streams that it wakes read the rest
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// expire declares the quorum lost if it is time, and returns when to check again.
func (m *quorumMonitor) expire() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if left := quorumTimeout - time.Since(m.lastAnswer); left > 0 {
		return left
	}
	m.endPeriod()
	return quorumTimeout
}

// answered records an answer that needed a quorum.
func (m *quorumMonitor) answered(revision int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastAnswer, m.revision = time.Now(), max(m.revision, revision)
	if m.period.Err() != nil {
		m.period, m.endPeriod = context.WithCancel(context.Background())
	}
}

func (m *quorumMonitor) sawAuth(enabled bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.authEnabled, m.authKnown = enabled, true
}

func (m *quorumMonitor) sawAuthDisabled() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.authKnown && !m.authEnabled
}

func (m *quorumMonitor) lastKnown() (revision int64, authEnabled bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.revision, m.authEnabled
}

func (m *quorumMonitor) current() context.Context {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.period
}

func (m *quorumMonitor) lost() bool { return m.current().Err() != nil }

// require runs call while there is a quorum. Without one, it cancels the call and
// returns etcd's "no leader".
func (m *quorumMonitor) require(ctx context.Context, call func(context.Context) error) error {
	period := m.current()
	if period.Err() != nil {
		return rpctypes.ErrGRPCNoLeader
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(period, func() { cancel(rpctypes.ErrGRPCNoLeader) })()
	err := call(ctx)
	if err != nil && errors.Is(context.Cause(ctx), rpctypes.ErrGRPCNoLeader) {
		return rpctypes.ErrGRPCNoLeader
	}
	return err
}

func requiresLeader(ctx context.Context) bool {
	return slices.Contains(metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataRequireLeaderKey), rpctypes.MetadataHasLeader)
}

// guardUnary never interrupts a call: "no leader" would claim that a write was not done.
func (m *quorumMonitor) guardUnary(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	if m.lost() && requiresLeader(ctx) {
		return nil, rpctypes.ErrGRPCNoLeader
	}
	return handle(ctx, request)
}

func (m *quorumMonitor) guardStream(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	if !requiresLeader(stream.Context()) {
		return handle(server, stream)
	}
	return m.require(stream.Context(), func(ctx context.Context) error { return handle(server, contextStream{stream, ctx}) })
}
