package sim

import (
	"fmt"
	"strconv"

	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/pbft"
)

// load replaces a run's workload by puts of one size, with the default parameters, on
// links of one rate. In a calm run, overload must then cost neither a view nor traffic.
type load struct {
	mbit       int
	valueBytes int
	callers    int        // of each client, which do not pause
	timeout    pbft.Ticks // of a call

	usefulBytes int64 // of the operations that were done
}

const (
	// Traffic may exceed one copy of each done operation for each replica by a quarter,
	// and by trafficPerOp for votes and replies.
	trafficPerOp   = 6 << 10
	trafficPercent = 125
)

func (l *load) shape(p *plan) {
	p.params, p.depth, p.think, p.skew = pbft.Defaults(), l.callers, 0, 0
	p.room, p.segment, p.journal = 64<<20, 16<<20, 64<<20
}

// operation returns a put that no other equals. The history's checker leaves its result alone.
func (l *load) operation(c *client, token int) operation {
	value := make([]byte, l.valueBytes)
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
		if o.done && o.outcome == pbft.OutcomeDone {
			l.usefulBytes += int64(len(o.op))
			allowed += int64(len(o.op)*w.plan.n*trafficPercent/100 + trafficPerOp)
		}
	}
	switch {
	case w.result.Byzantine > 0:
	case len(w.check.views) > 0:
		w.violate(nil, "overload", fmt.Sprintf("a correct primary was replaced %d times", len(w.check.views)))
	case sent > allowed:
		w.violate(nil, "overload", fmt.Sprintf("%d bytes were sent for %d useful ones", sent, l.usefulBytes))
	}
}
