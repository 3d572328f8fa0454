package gateway

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/kv"
)

// refused reports whether an error is the cluster's verdict, and not a failure to get one.
func refused(err error) bool {
	return errors.As(err, new(kv.Code)) || errors.Is(err, client.ErrDenied) || errors.Is(err, client.ErrNoTable) || errors.Is(err, errAuthDisabled)
}

// rulesMonitor tells streams when to check their rights again.
type rulesMonitor struct {
	mu        sync.Mutex
	seen      rulesVersion
	period    context.Context // cancelled and replaced when seen changes
	endPeriod context.CancelFunc
}

type rulesVersion struct {
	enabled   bool
	rules     int64
	keyDenied bool // the gateway's own key may not use the keyspace
}

// observe takes the outcome of a kv.AccessStatus.
func (m *rulesMonitor) observe(result kv.Result, err error) {
	if err != nil && !refused(err) {
		return
	}
	reply, _ := result.Reply.(kv.AccessReply)
	now := rulesVersion{reply.Enabled, reply.Rules, err != nil}
	m.mu.Lock()
	defer m.mu.Unlock()
	if now != m.seen && m.period != nil {
		m.endPeriod()
		m.period = nil
	}
	m.seen = now
}

// unchanged returns a context that ends when the access rules are next seen to change.
func (m *rulesMonitor) unchanged() context.Context {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.period == nil {
		m.period, m.endPeriod = context.WithCancel(context.Background())
	}
	return m.period
}

// enforce calls check after each change of the rules until ctx ends, and returns its first
// refusal. It repeats a check that got no verdict, so an outage ends no stream.
func (m *rulesMonitor) enforce(ctx context.Context, check func() error) error {
	for {
		next := m.unchanged()
		var retry <-chan time.Time
		if err := check(); refused(err) {
			return err
		} else if err != nil {
			retry = time.After(quorumInterval)
		}
		select {
		case <-next.Done():
		case <-retry:
		case <-ctx.Done():
			return nil
		}
	}
}

// while runs call, and cancels it once a change of the rules makes check refuse. It then
// returns that refusal.
func (m *rulesMonitor) while(ctx context.Context, check, call func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(m.unchanged(), func() { cancel(m.enforce(ctx, func() error { return check(ctx) })) })()
	err := call(ctx)
	if cause := context.Cause(ctx); refused(cause) {
		return cause
	}
	return err
}

// whileReadable is while for a user's permission to read some keys. Without a key, the user
// only has to be logged in.
func (g *Gateway) whileReadable(ctx context.Context, c *client.Client, keys kv.Interval, call func(context.Context) error) error {
	return g.quorum.rules.while(ctx, func(ctx context.Context) error {
		_, err := c.Execute(c.ControlPlane().Soon(ctx), kv.Access{Do: kv.AccessCheck, Permission: kv.Permission{Interval: keys, Read: len(keys.Key) > 0}})
		return err
	}, call)
}

// requireUser refuses an anonymous caller while authentication is enabled. The replicas would
// do the same, but only after they had ordered the request and written it to their logs.
func (g *Gateway) requireUser(ctx context.Context, who login) error {
	if _, enabled := g.quorum.lastKnown(); !enabled || who.user != "" {
		return nil
	}
	now, _ := g.vitals.access.get(ctx, 0) // without an answer, the replicas decide
	if rules, _ := now.Reply.(kv.AccessReply); rules.Enabled {
		g.process.refusals.add(ctx)
		return kv.CodeNoUser
	}
	return nil
}

// needsOrdering reports whether an operation would be sent to the replicas as a write.
func needsOrdering(op kv.Op) bool {
	if kv.ReadOnly(op) {
		return false
	}
	_, err := kv.Limits{Protocol: client.NewestProtocol(), TxnOps: kv.TxnOpsCeiling, OpBytes: kv.OpCeiling}.DecodeOp(op.Encode())
	return err == nil
}

const (
	tokenFailureCost  = 200 * time.Millisecond // so five failures are allowed each second
	tokenFailureBurst = 16 * tokenFailureCost
)

// failureLimiter is a token bucket for failed logins with a token, each of which may be ordered.
type failureLimiter struct {
	mu     sync.Mutex
	began  time.Time   // the bucket's time 0
	bucket flow.Bucket // a token is a nanosecond
}

// now returns the bucket's time. The caller holds mu.
func (l *failureLimiter) now() uint64 {
	if l.began.IsZero() {
		l.began = time.Now()
	}
	return uint64(time.Since(l.began))
}

func (l *failureLimiter) allow() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bucket.Refill(l.now(), 1) < int64(tokenFailureBurst)
}

// fail charges a failure. Concurrent ones can overdraw the bucket, by one more burst.
func (l *failureLimiter) fail() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bucket.Overdraw(l.now(), 1, int64(tokenFailureCost), int64(2*tokenFailureBurst))
}

// maxFailingHosts bounds the IP addresses that hostFailures tells apart.
const maxFailingHosts = 64

// hostFailures is a failureLimiter that spares IP addresses without a recent failure, so that
// one client's bad tokens do not get the good ones of others refused.
type hostFailures struct {
	all failureLimiter

	mu   sync.Mutex
	last map[string]time.Time // failure, by IP address; at most maxFailingHosts
}

func (f *hostFailures) allow(host string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.last, func(_ string, at time.Time) bool { return time.Since(at) > tokenFailureBurst })
	_, failing := f.last[host]
	return !failing && len(f.last) < maxFailingHosts || f.all.allow()
}

func (f *hostFailures) fail(host string) {
	f.all.fail()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.last == nil {
		f.last = map[string]time.Time{}
	}
	if _, failing := f.last[host]; failing || len(f.last) < maxFailingHosts {
		f.last[host] = time.Now()
	}
}
