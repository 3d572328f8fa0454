package sim

import (
	"fmt"
	"strconv"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/kv"
)

// load replaces a run's workload by puts of one size, with the default parameters, on
// links of one rate. In a calm run, overload must then cost neither a view nor traffic.
type load struct {
	mbit       int
	valueBytes int
	callers    int           // of each client, which do not pause
	timeout    message.Ticks // of a call
	fleet      *fleet        // nil: the callers put
	stores     *slowStores   // nil: checkpoints are quick

	usefulBytes int64 // of the operations that were done
}

// fleet makes the clients of a load the hosts of one key, which renew leases.
type fleet struct {
	pause        micros // between two renewals of a host, at most
	sessionBytes uint64 // see host.SessionLimits
}

func (w *World) hasFleet() bool { return w.o.load != nil && w.o.load.fleet != nil }

// gets reports whether a frame for a key reaches a client. Nodes send a reply only to the host that asked.
func (c *client) gets(key auth.PublicKey, f *wire.Frame) bool {
	return c.key() == key && (!c.w.hasFleet() || message.ThreadOf(f) == message.Thread(c.session))
}

const (
	// Traffic may exceed one copy of each done operation for each replica by a quarter,
	// and by trafficPerOp for votes and replies.
	trafficPerOp   = 6 << 10
	trafficPercent = 125
)

func (l *load) shape(p *plan) {
	p.params, p.depth, p.think, p.skew = message.Defaults(), l.callers, 0, 0
	p.room, p.segment, p.journal = 64<<20, 16<<20, 64<<20
	if l.stores != nil {
		l.stores.shape(p)
	}
	if l.fleet != nil {
		p.think, p.sessions.Bytes = int(l.fleet.pause), l.fleet.sessionBytes
	}
}

// operation returns a put that no other equals. The history's checker leaves its result alone.
func (l *load) operation(c *client, token int) operation {
	if l.fleet != nil { // the lease need not exist for replicas to treat this as a renewal
		return operation{client: c.id, kind: opLease, begun: c.w.now, op: kv.KeepAlive{ID: int64(token) + 1}.Encode()}
	}
	value := make([]byte, l.valueBytes)
	if l.stores != nil && c.id == 0 {
		value = value[:lightBytes]
	}
	copy(value, strconv.Itoa(token))
	return operation{client: c.id, kind: opLease, begun: c.w.now, op: kv.Put{Key: []byte("load"), Value: value}.Encode()}
}

// checkLoad is called at the end of a run.
func (w *World) checkLoad() {
	l := w.o.load
	if l == nil || w.result.Violation != "" {
		return
	}
	var sent, allowed int64
	for _, h := range w.scarcity.hosts {
		sent += h.Sent
	}
	for _, o := range w.check.history {
		if o.done && o.outcome == session.OutcomeDone {
			l.usefulBytes += int64(len(o.op))
			allowed += int64(len(o.op)*w.plan.n*trafficPercent/100 + trafficPerOp)
		}
	}
	switch {
	case w.result.Byzantine > 0, !w.plan.calm:
	case l.stores != nil: // its primary may be slow or faulty, so its test judges the views
	case len(w.check.views) > 0:
		w.violate(nil, "overload", fmt.Sprintf("a correct primary was replaced %d times", len(w.check.views)))
	case sent > allowed:
		w.violate(nil, "overload", fmt.Sprintf("%d bytes were sent for %d useful ones", sent, l.usefulBytes))
	}
}
