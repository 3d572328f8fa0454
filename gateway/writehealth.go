package gateway

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/cluster/control"
)

// writeProofAge is for how long a write shows that writes work. It also bounds what callers without
// credentials can have the cluster order.
const writeProofAge = 5 * time.Second

// writeMonitor tracks whether the cluster orders the gateway's requests. Reads do not show that: they
// need no primary, no disk and no link between replicas.
//
// A recent write is proof enough. Without one, a health check or a call that has timed out starts a
// trial, which is an ordered operation that changes nothing. Only a failed trial counts as an outage,
// because a caller's write may have had a short deadline or waited for a lock. Trials then go on until
// one succeeds. An idle gateway that nobody checks orders nothing.
type writeMonitor struct {
	wanted chan struct{} // asks run for a trial; capacity 1

	mu        sync.Mutex
	lastWrite time.Time
	failure   error         // of the last trial, unless a write has succeeded since
	verdict   chan struct{} // closed by the next write or failed trial; nil if nobody waits
}

// orderNothing is the trial. Any client key may send it, and it touches no keyspace and no audit log.
func orderNothing(ctx context.Context, c *client.Client) error {
	plane, group := c.ControlPlane(), c.Config().Group
	ctx, cancel := context.WithTimeout(ctx, plane.Timeout())
	defer cancel()
	_, err := plane.Group(group).Do(ctx, control.EncodeOp(group, &control.Version{}))
	return err
}

// record takes the result of a trial, or nil for a write that has succeeded.
func (m *writeMonitor) record(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil {
		m.lastWrite, m.failure = time.Now(), nil
	} else if time.Since(m.lastWrite) >= writeProofAge { // otherwise the cluster is only busy
		m.failure = fmt.Errorf("the cluster executes no writes: %s", causeOf(err))
	}
	if m.verdict != nil {
		close(m.verdict)
		m.verdict = nil
	}
}

// state reports whether a write has succeeded recently, and why writes fail if they do.
func (m *writeMonitor) state() (proven bool, failure error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Since(m.lastWrite) < writeProofAge, m.failure
}

// suspect asks for a trial.
func (m *writeMonitor) suspect() {
	select {
	case m.wanted <- struct{}{}:
	default:
	}
}

// check returns why writes fail. It waits for a trial only if nothing recent is known.
func (m *writeMonitor) check(ctx context.Context) error {
	m.mu.Lock()
	if m.verdict == nil {
		m.verdict = make(chan struct{})
	}
	verdict := m.verdict
	m.mu.Unlock()
	if proven, failure := m.state(); proven || failure != nil {
		return failure
	}
	m.suspect()
	select {
	case <-verdict:
		_, failure := m.state()
		return failure
	case <-ctx.Done():
		return ctx.Err()
	}
}

// run makes the trials until ctx ends. It logs no outage that the loss of the quorum explains.
func (m *writeMonitor) run(ctx context.Context, log *slog.Logger, trial func(context.Context) error, quorumLost func() bool) {
	for {
		select {
		case <-m.wanted:
		case <-ctx.Done():
			return
		}
		began, logged := time.Now(), false
		for pause := time.Duration(0); async.Sleep(ctx, pause); pause = flow.Backoff(pause, sharedInterval, quorumInterval) {
			if proven, _ := m.state(); !proven {
				m.record(trial(ctx))
			}
			_, failure := m.state()
			if failure == nil || ctx.Err() != nil {
				break
			}
			if !logged && !quorumLost() {
				logged = true
				log.Warn("writes fail", "cause", failure.Error(), "next", seeDoctor)
			}
		}
		if logged && ctx.Err() == nil {
			log.Info("writes succeed again", lasted(began))
		}
	}
}
