package subscription

import (
	"crypto/sha256"
	"fmt"
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

var (
	keyspace     = []byte("space")
	keyspaceHash = wire.Digest(sha256.Sum256(keyspace))
	source       = kv.Machine{}.ChangeSource()
	alice, bob   = auth.PublicKey{1}, auth.PublicKey{2}
)

// group is replicas of the real store with a hub each, and their subscribers. It has no consensus:
// the test executes each slot on all replicas. Frames take no time unless the test holds them back.
type group struct {
	plain bool // openings ask for no row digests, as those of v0.8 may

	*testing.T
	cfg      *message.Config
	now      message.Ticks
	limits   Limits
	replicas []*replica
	watchers map[uint64]*watcher // by nonce
	toClient []letter

	byKey map[auth.PublicKey]*replica // also the removed ones
	slots [][]kv.Op                   // for newcomers
}

type letter struct {
	from  int // the seat in the frame's epoch
	frame *wire.Frame
	nonce uint64
}

// replica implements Replica and changes.ObservedRows.
type replica struct {
	*storage.MemRows
	g       *group
	cfg     *message.Config // of the epoch that it is in
	seat    int
	hub     *Hub
	charged map[auth.PublicKey]int
	deaf    bool                    // it gets no requests
	tamper  func(*Update) []*Update // replaces each of its updates
	lagging bool                    // it executes nothing for now
	missed  [][]kv.Op

	linked    bool // it knows that its subscribers' links live
	overloads int
}

func newGroup(t *testing.T, n int) *group {
	g := &group{T: t, now: 1, watchers: map[uint64]*watcher{}, limits: Limits{Subscriptions: 2 << 20, Tail: 32 << 20},
		cfg: &message.Config{Cluster: wire.Digest{1}, Group: 1, Epoch: 1, Params: message.Defaults()}, byKey: map[auth.PublicKey]*replica{}}
	for range n {
		g.join()
	}
	return g
}

// join gives the next seat to a new replica, which has executed all slots.
func (g *group) join() {
	r := &replica{MemRows: storage.NewMemRows(), g: g, cfg: g.cfg, seat: len(g.replicas), charged: map[auth.PublicKey]int{}}
	r.restart()
	for _, ops := range g.slots {
		r.execute(ops)
	}
	key := auth.PublicKey{0xff, byte(len(g.byKey))}
	g.replicas, g.cfg.Members, g.byKey[key] = append(g.replicas, r), append(g.cfg.Members, key), r
}

func (r *replica) restart() {
	r.hub = NewHub(r, source)
	r.hub.Advance(r.g.now, r.g.limits)
}

func (r *replica) Protocol() int              { return protocol.Newest }
func (r *replica) Observer() changes.Observer { return r.hub.Observer(keyspaceHash) }
func (r *replica) Unmetered() machine.Rows    { return r.MemRows }

func (r *replica) Set(key, value []byte) {
	if r.MemRows.Set(key, value); len(key) == 1 {
		r.hub.Wrote(keyspaceHash, key, value)
	}
}

func call(client auth.PublicKey, op []byte) machine.Call {
	return machine.Call{Keyspace: keyspace, Principal: client, Protocol: protocol.Newest, Op: op, Delegate: true}
}

func (r *replica) Authorize(client auth.PublicKey, _, op []byte, ranges []changes.Span, loggedIn bool) (changes.Grant, changes.Head, int, bool) {
	row, _ := r.Get(source.HeadKey())
	g, _, ok := source.Authorize(r.MemRows, call(client, op), ranges, loggedIn)
	return g, source.DecodeHead(row), 1, ok
}

func (r *replica) History(client auth.PublicKey, _ []byte, from int64, previous bool, o changes.Observer) (int, bool) {
	return 1, source.History(r, call(client, nil), from, previous, o)
}

func (r *replica) Charge(client auth.PublicKey, work int) { r.charged[client] += work }

func (r *replica) Linked(auth.PublicKey, uint64) bool { return r.linked }
func (r *replica) Overloaded(auth.PublicKey)          { r.overloads++ }

func (r *replica) Send(_ auth.PublicKey, u *Update) {
	updates, nonce := []*Update{u}, u.Nonce
	if r.tamper != nil {
		updates = r.tamper(u)
	}
	for _, u := range updates {
		r.g.toClient = append(r.g.toClient, letter{r.seat, u.Frame(Header(r.cfg, r.seat)), nonce})
	}
}

func silence(*Update) []*Update { return nil }

// request gives the hub a request as the host does.
func (r *replica) request(client auth.PublicKey, read *message.Read) {
	q, err := DecodeRequest(read)
	switch {
	case err != nil:
		r.g.Fatalf("a request does not decode: %v", err)
	case r.deaf:
	case q.Open != nil:
		q.Open.RowDigests = q.Open.RowDigests && !r.g.plain
		r.hub.Open(client, read.Nonce, read.Keyspace, q)
	default:
		r.hub.Renew(client, read.Nonce, q)
	}
	r.hub.Flush()
}

func (r *replica) execute(ops []kv.Op) {
	if r.missed = append(r.missed, ops); r.lagging {
		return
	}
	for _, slot := range r.missed {
		for _, op := range slot {
			if result, _ := kv.DecodeResult(kv.Machine{}.Execute(r, call(alice, op.Encode()))); result.Code != kv.CodeOK {
				r.g.Fatalf("%T fails: %v", op, result.Code)
			}
		}
		r.hub.EndSlot(false)
		r.hub.Flush()
	}
	r.missed = nil
}

// slot executes operations in one slot, and delivers all frames.
func (g *group) slot(ops ...kv.Op) {
	g.slots = append(g.slots, ops)
	for _, r := range g.replicas {
		r.execute(ops)
	}
	g.exchange()
}

func put(key string, size int) kv.Op { return kv.Put{Key: []byte(key), Value: make([]byte, size)} }

func (g *group) revision() int64 {
	return int64(kv.Machine{}.Version(g.replicas[len(g.replicas)-1].MemRows))
}

// exchange delivers frames until there are none.
func (g *group) exchange() {
	for {
		for nonce := range uint64(len(g.watchers)) {
			g.watchers[nonce+1].step()
		}
		if len(g.toClient) == 0 {
			return
		}
		letters := g.toClient
		g.toClient = nil
		for _, x := range letters {
			if w := g.watchers[x.nonce]; w != nil {
				w.receive(x)
			}
		}
	}
}

func (w *watcher) receive(x letter) {
	from := w.g.cfg.At(x.frame.Epoch).Members[x.from]
	if seat := slices.Index(w.Config().Members, from); seat >= 0 {
		w.Receive(seat, x.frame, w.g.now)
		w.step()
	}
}

// wait lets ticks pass. Like a real caller, it steps a subscriber only when that is due.
func (g *group) wait(ticks int) {
	for range ticks {
		g.now++
		due := false
		for _, r := range g.replicas {
			r.hub.Advance(g.now, g.limits)
			r.hub.Flush()
			r.hub.Held(func(what string, have, most int) {
				if have > most {
					g.Fatalf("%d %s, and the limit is %d", have, what, most)
				}
			})
		}
		for _, w := range g.watchers {
			due = due || (w.due != 0 && w.due <= g.now)
		}
		if due || len(g.toClient) > 0 {
			g.exchange()
		}
	}
}

// sum adds up a count of all hubs.
func (g *group) sum(count func(Stats) uint64) (total uint64) {
	for _, r := range g.replicas {
		total += count(r.hub.Stats())
	}
	return total
}

func (g *group) ended(cause Cause) uint64 {
	return g.sum(func(s Stats) uint64 { return s.Ended[cause] })
}

// watcher is the caller of a Subscriber.
type watcher struct {
	*Subscriber
	g       *group
	client  auth.PublicKey
	read    kv.KeyChanges
	user    string
	stalled bool // it takes nothing
	due     message.Ticks
	events  []kv.Event
	upTo    int64
}

type watchOption func(*watcher, *Options)

func withPrevious(w *watcher, _ *Options) { w.read.PrevKV = true }
func withWindow(size int) watchOption     { return func(_ *watcher, o *Options) { o.Window = size } }
func from(revision int64) watchOption     { return func(_ *watcher, o *Options) { o.From = revision } }
func asUser(name string) watchOption      { return func(w *watcher, _ *Options) { w.user = name } }
func withKey(k auth.PublicKey) watchOption {
	return func(w *watcher, _ *Options) { w.client = k }
}

// watch subscribes to a prefix. Seat 0 is the first sender, and the next seats are its prompt witnesses.
func (g *group) watch(prefix string, options ...watchOption) *watcher {
	keys := kv.Prefix([]byte(prefix))
	w := &watcher{g: g, client: alice, read: kv.KeyChanges{Keys: keys}}
	o := Options{Config: g.cfg, Nonce: uint64(len(g.watchers) + 1), Keyspace: keyspace, Window: MaxWindow, From: g.revision() + 1,
		Ranges: []changes.Span{changes.SpanOf(keys.Key, keys.End)}}
	for seat := range g.replicas {
		o.Order = append(o.Order, seat)
	}
	for _, option := range options {
		option(w, &o)
	}
	w.read.From.Revision, w.upTo = o.From, o.From-1
	o.Op = w.op().Encode()
	w.Subscriber, g.watchers[o.Nonce] = NewSubscriber(o, g.now), w
	g.exchange()
	return w
}

func (w *watcher) op() kv.Op {
	if w.user != "" {
		return kv.As{User: w.user, Op: w.read}
	}
	return w.read
}

func (w *watcher) step() {
	w.Step(w.g.now)
	for more := !w.stalled; more; w.Step(w.g.now) {
		var revisions []Revision
		revisions, w.upTo, more = w.Take()
		for _, r := range revisions {
			for _, encoded := range r.Events {
				e, err := encoded.Decode()
				if err != nil {
					w.g.Fatalf("a verified event does not decode: %v", err)
				}
				w.events = append(w.events, kv.Event{Deleted: e.Deleted, KV: kv.KV(e.Pair), Prev: (*kv.KV)(e.Previous)})
			}
		}
	}
	if w.ledger.cost > w.o.Window {
		w.g.Fatalf("the subscriber holds %d bytes in a window of %d", w.ledger.cost, w.o.Window)
	}
	sends := w.Sends
	w.Sends, w.due = nil, w.Due()
	for _, send := range sends {
		to := w.g.byKey[w.Config().Members[send.To]]
		if send.Frame.Epoch != to.cfg.Epoch {
			continue
		}
		m, err := message.Decode(to.cfg, send.Frame)
		if err != nil {
			w.g.Fatal(err)
		}
		read, _ := m.Read()
		to.request(w.client, read)
	}
}

// check requires that the watcher has reached a revision, with exactly the events that a read returns.
func (w *watcher) check(upTo int64) {
	w.g.Helper()
	if w.upTo != upTo {
		w.g.Fatalf("the watcher is at revision %d with %d events, want revision %d", w.upTo, len(w.events), upTo)
	}
	var want []kv.Event
	reader := *w
	for reader.read.To = upTo; reader.read.From.Revision <= upTo; {
		raw, _, _ := kv.Machine{}.Read(w.g.replicas[len(w.g.replicas)-1], call(w.client, reader.op().Encode()))
		result, _ := kv.DecodeResult(raw)
		page, ok := result.Reply.(kv.ChangesReply)
		if !ok {
			w.g.Fatalf("the changes cannot be read: %v", result.Code)
		}
		want, reader.read.From = append(want, page.Events...), page.Next
	}
	if !slices.EqualFunc(w.events, want, func(a, b kv.Event) bool { return reflect.DeepEqual(normal(a), normal(b)) }) {
		w.g.Fatalf("the watcher got %s, want %s", describe(w.events), describe(want))
	}
}

func normal(e kv.Event) kv.Event {
	if e.KV.Value = append([]byte{}, e.KV.Value...); e.Prev != nil {
		previous := *e.Prev
		previous.Value, e.Prev = append([]byte{}, previous.Value...), &previous
	}
	return e
}

func describe(events []kv.Event) (text string) {
	for _, e := range events[:min(len(events), 20)] {
		text += fmt.Sprintf("%s@%d ", e.KV.Key, e.KV.Mod)
	}
	return fmt.Sprintf("%d events [%s]", len(events), text)
}

// ticksUntil lets time pass until the watcher has reached a revision, and returns how much.
func (w *watcher) ticksUntil(revision int64) int {
	for ticks := 0; ticks < 10*renewTicks; ticks++ {
		if w.upTo >= revision {
			return ticks
		}
		w.g.wait(1)
	}
	return math.MaxInt
}

// flood opens subscriptions at one replica that never read, renew or acknowledge.
func (r *replica) flood(client auth.PublicKey, count int, prefix string) {
	keys, first := kv.Prefix([]byte(prefix)), r.hub.counts.Opened+r.hub.counts.Refused
	for i := range uint64(count) {
		q := Request{Serial: 1, Role: Sender, Verified: r.g.revision(), Open: &Opening{Op: kv.Changes{}.Encode(),
			Ranges: []changes.Span{changes.SpanOf(keys.Key, keys.End)}, Window: MaxWindow}}
		r.request(client, q.Read(1<<32+first+i, keyspace))
	}
	r.g.toClient = slices.DeleteFunc(r.g.toClient, func(x letter) bool { return x.nonce >= 1<<32 })
}
