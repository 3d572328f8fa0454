package cluster

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/kv"
)

// hoarderKeys is how many client keys a hoarder has. Each may fill half of a hub.
const hoarderKeys = 3

// hoarder is a hostile client that keeps opening subscriptions, makes every replica their sender,
// and never acknowledges an event. It checks that no correct replica sends it more than a window.
type hoarder struct {
	w       *world
	k       *keyspace
	keys    []auth.PublicKey
	windows []int                           // by nonce
	sent    map[hoardedStream]map[int64]int // the bytes of each revision
}

type hoardedStream struct {
	from  *node
	nonce uint64
}

func (w *world) newHoarder(k *keyspace) *hoarder {
	h := &hoarder{w: w, k: k, sent: map[hoardedStream]map[int64]int{}}
	for range hoarderKeys {
		key := w.takeKey(&w.delegates).Public()
		h.keys, w.net.endpoints[key] = append(h.keys, key), h
	}
	return h
}

// manyRanges returns as many as a subscription may have. About twenty such subscriptions fill a hub.
func manyRanges() (spans []changes.Span) {
	for i := range subscription.MaxRanges - 1 {
		spans = append(spans, changes.SpanOf(fmt.Appendf(nil, "h%03d", i), nil))
	}
	return append(spans, changes.Span{Lo: []byte("p")})
}

// open subscribes to the changes that follow.
func (h *hoarder) open(ranges []changes.Span, window int) {
	w, last := h.w, int64(h.k.revision())
	g := w.truth.dir.Owner(h.k.name)
	cfg, key := g.Config(w.first.Config), h.keys[len(h.windows)%len(h.keys)]
	op := kv.As{User: kv.Root, Op: kv.Changes{From: kv.Position{Revision: last + 1}, To: last, PrevKV: true}}
	q := subscription.Request{Serial: 1, Role: subscription.Sender, Verified: last, Acked: last,
		Open: &subscription.Opening{Op: op.Encode(), Ranges: ranges, Window: uint32(window)}}
	f := q.Read(uint64(len(h.windows)), h.k.name).Frame(cfg)
	h.windows = append(h.windows, window)
	for _, member := range cfg.Members {
		w.net.send(key, member, f)
	}
}

// run opens so many subscriptions, with pauses of up to think.
func (h *hoarder) run(count int, think millis, ranges []changes.Span) {
	if count > 0 {
		h.open(ranges, pick(h.w, subscription.MinWindow, subscription.MinWindow, subscription.MaxWindow))
		h.w.after(h.w.between(0, think), func() { h.run(count-1, think, ranges) })
	}
}

func (h *hoarder) receive(from auth.PublicKey, f *wire.Frame) bool {
	n := h.w.net.node(from)
	if n.lies() || f.Kind != subscription.Kind {
		return true
	}
	u, err := subscription.DecodeUpdate(f)
	h.w.check(err)
	id := hoardedStream{n, u.Nonce}
	if h.sent[id] == nil {
		h.sent[id] = map[int64]int{}
	}
	for _, r := range u.Revisions {
		size := 0
		for _, e := range r.Events {
			size += len(e.Change) + len(e.Previous)
		}
		h.sent[id][r.Number] = size
		h.w.Coverage["events hoarded"] += len(r.Events)
	}
	total := 0
	for _, size := range slices.Sorted(maps.Values(h.sent[id])) {
		total += size
	}
	h.w.require(total <= h.windows[u.Nonce], "I7: node %d has sent %d bytes into a window of %d", n.id, total, h.windows[u.Nonce])
	return true
}
