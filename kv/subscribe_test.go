package kv_test

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// observedRows selects every event, with its previous value.
type observedRows struct {
	newestRows
	events  []kv.Event
	logouts []string
}

func (r *observedRows) Observer() changes.Observer         { return r }
func (r *observedRows) Unmetered() machine.Rows            { return r.memRows }
func (r *observedRows) Selects(int64, []byte) (bool, bool) { return true, true }
func (r *observedRows) DeleteDeferred(int64, changes.Span) {}
func (r *observedRows) LoggedOut(user string, client []byte) {
	r.logouts = append(r.logouts, user+"/"+string(client[:min(len(client), 1)]))
}

func (r *observedRows) Changed(e changes.Event) {
	clone := func(p changes.Pair) kv.KV {
		p.Key, p.Value = bytes.Clone(p.Key), bytes.Clone(p.Value)
		return kv.KV(p)
	}
	event := kv.Event{Deleted: e.Deleted, KV: clone(e.Pair)}
	if e.Previous != nil {
		previous := clone(*e.Previous)
		event.Prev = &previous
	}
	r.events = append(r.events, event)
}

// Replicas learn of one event in three ways, and their chains are equal only if all three give the same bytes.
func TestObservedEventsEqualThoseThatAreRead(t *testing.T) {
	for seed := range uint64(20) {
		g := &generator{Rand: rand.New(rand.NewPCG(seed, 6)), revision: 1, compacted: -1}
		rows := &observedRows{newestRows: newestRows{&memRows{}}}
		call := machine.Call{Protocol: protocol.Newest}
		for i := range 400 {
			op := g.op()
			if i%20 == 0 { // an import may change one key twice in a revision
				pair := kv.KV{Key: g.key(), Value: g.value(), Create: 1, Mod: g.revision + 1, Version: 7}
				op = kv.Replay{Revision: pair.Mod, Events: []kv.Event{{KV: pair}, {Deleted: true, KV: kv.KV{Key: pair.Key, Mod: pair.Mod}}, {KV: pair}}}
			}
			rows.events, call.Time, call.Op = nil, call.Time+100, op.Encode()
			if i%5 == 4 {
				kv.Machine{}.Expire(rows, call.Time)
			} else {
				kv.Machine{}.Execute(rows, call)
			}
			from := g.revision + 1
			g.revision = int64(kv.Machine{}.Version(rows))
			call.Op = kv.Changes{From: kv.Position{Revision: from}, To: g.revision, PrevKV: true}.Encode()
			read, _, _ := kv.Machine{}.Read(rows, call)
			history := &observedRows{}
			if !(kv.Machine{}).ChangeSource().History(rows.newestRows, call, from, true, history) {
				t.Fatalf("seed %d, step %d: the newest revision has no history", seed, i)
			}
			for _, events := range [][]kv.Event{rows.events, history.events} {
				if !bytes.Equal(read, kv.Result{Reply: kv.ChangesReply{Events: events, Next: kv.Position{Revision: g.revision + 1}}}.Encode()) {
					t.Fatalf("seed %d, step %d: %+v gives the events %+v, which a read does not", seed, i, op, events)
				}
			}
		}
	}
}

func TestASubscriptionOutlivesOnlyTheExpiryOfItsLogin(t *testing.T) {
	g := newExpiring(t)
	authorize := func(user string, loggedIn bool) (changes.Grant, bool) {
		call := machine.Call{Keyspace: []byte("k"), Principal: g.client, Protocol: g.protocol, Logins: g.logins, Op: kv.As{User: user, Op: kv.Changes{}}.Encode()}
		grant, _, ok := kv.Machine{}.ChangeSource().Authorize(newestRows{g.rows}, call, []changes.Span{{Lo: []byte("b")}}, loggedIn)
		return grant, ok
	}
	g.renew("reader")
	grant, ok := authorize("reader", false)
	if !ok || len(grant.Spans) != 1 || string(grant.Spans[0].Lo)+string(grant.Spans[0].Hi) != "bc" || grant.Terms.Generation != g.logins.Generation {
		t.Fatalf("got %+v, %v, want the keys from b to c", grant, ok)
	}
	rows := &observedRows{newestRows: newestRows{g.rows}}
	kv.Machine{}.Expire(rows, g.now+g.logins.TTLMillis)
	_, opens := authorize("reader", false)
	if _, lasts := authorize("reader", true); opens || !lasts || len(rows.logouts) > 0 {
		t.Errorf("after the expiry a subscription opens: %v, one lasts: %v, and the logouts are %q", opens, lasts, rows.logouts)
	}
	if _, ok := authorize("stranger", true); ok {
		t.Error("a subscription lasts for a user who does not exist")
	}
	kv.Machine{}.Execute(rows, machine.Call{Principal: auth.PublicKey{'x'}, Protocol: g.protocol, Op: kv.Access{Do: kv.Logout, User: "reader"}.Encode()})
	if !slices.Equal(rows.logouts, []string{"reader/x"}) {
		t.Errorf("the logouts are %q", rows.logouts)
	}
}

// meteredRows counts the bytes that point reads return, unless they go through Unmetered.
type meteredRows struct {
	observedRows
	bytes int
}

func (r *meteredRows) Get(key []byte) ([]byte, bool) {
	value, ok := r.observedRows.Get(key)
	r.bytes += len(value)
	return value, ok
}

// The scan of the changes has paid for each value, and a subscriber that exceeds its budget must start again.
func TestHistoryPaysForNoValueTwice(t *testing.T) {
	const size = 100_000
	rows := &meteredRows{observedRows: observedRows{newestRows: newestRows{&memRows{}}}}
	call := machine.Call{Protocol: protocol.Newest, Op: kv.Put{Key: []byte("k"), Value: make([]byte, size)}.Encode()}
	kv.Machine{}.Execute(rows.newestRows, call)
	call.Op = kv.Changes{}.Encode()
	if ok := (kv.Machine{}).ChangeSource().History(rows, call, 2, false, rows); !ok || len(rows.events) != 1 || rows.bytes >= size {
		t.Errorf("complete: %t, with %d events and %d bytes of point reads", ok, len(rows.events), rows.bytes)
	}
}
