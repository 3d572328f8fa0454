package overload

import (
	"encoding/binary"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/flow"
)

// A host with a lease does what one of the fleet benchmark does: it gets the lease, keeps it as Client.Keep does,
// puts a key, lists a prefix and watches that. Keep gives up when a TTL has passed since it sent its last successful
// renewal. The cluster never ends a lease sooner, so only that deadline is modelled.
const (
	// leaseKeyspace marks the session of the renewals, so that a node can recognize them.
	leaseKeyspace = 1<<32 - 1
	// renewalRetry is that session's first pause before a repeat, in ticks.
	renewalRetry = 25
	// The back-off between a host's attempts.
	minRetry, maxRetry = 100 * time.Millisecond, 5 * time.Second
)

var leaseOp = make([]byte, 16)

type lease struct {
	held  bool
	until time.Duration
}

func isRenewal(id admission.RequestID) bool {
	return binary.BigEndian.Uint32(id.Thread[12:]) == leaseKeyspace
}

func (h *host) grant(pause time.Duration) {
	w, asked := h.w, h.w.now
	if asked >= w.Duration {
		return
	}
	h.submit(0, leaseOp, asked+timeout, func(done bool) {
		if !done {
			w.after(pause/2+w.upTo(pause/2), func() { h.grant(flow.Backoff(pause, minRetry, maxRetry)) })
			return
		}
		h.lease = lease{true, asked + h.Lease}
		h.renew()
		h.register()
	})
}

func (h *host) register() {
	h.submit(0, h.value, h.w.now+timeout, func(done bool) {
		if done {
			h.join()
			h.sendToAll(frame{kind: read, content: query})
			h.w.after(4*h.w.Delay, func() { h.sendToAll(frame{kind: read, content: query}) })
		} else if h.lease.held && h.w.now < h.w.Duration {
			h.register()
		}
	})
}

func (h *host) renew() {
	w, asked := h.w, h.w.now
	if asked >= w.Duration {
		return
	}
	h.submit(leaseKeyspace, leaseOp, h.lease.until, func(done bool) {
		if !done {
			h.lease.held = false
			h.result.LostLeases++
			h.grant(minRetry)
			return
		}
		h.result.LeastLeft = min(h.result.LeastLeft, h.lease.until-w.now)
		h.lease.until = asked + h.Lease
		w.after(max(min(h.Lease/3-(w.now-asked), (h.lease.until-w.now)/2), tick), h.renew)
	})
}
