package cluster

import (
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

// areas is a set of keys, given by their first letters. Permissions are granted for whole areas.
type areas uint32

const allAreas = ^areas(0)

func areaOf(letter byte) areas { return 1 << (letter - 'a') }

func (a areas) has(key []byte) bool { return a&areaOf(key[0]) != 0 }

// rights are what a watcher may see.
type rights struct {
	admitted bool  // its client key is listed, and its user is logged in there
	areas    areas // that it may read, among those that it watches
}

// grant is a period in which a watcher's rights stay the same.
type grant struct {
	rights
	from  int64       // the first revision of the slot that began it
	cause *ruleChange // nil unless it was an operation on the access rules
}

func (x *watcher) presentRights() rights {
	k := x.c.space
	r := rights{admitted: x.user == "" || x.loggedIn}
	if k.owner != nil && !k.owner.state().Policy.Client(x.c.key).May(k.name, 0) {
		r.admitted = false
	}
	for letter := byte('a'); letter <= 'z'; letter++ {
		if x.contains([]byte{letter}) || slices.ContainsFunc(x.ranges, func(i kv.Interval) bool { return i.Key[0] == letter }) {
			r.areas |= areaOf(letter)
		}
	}
	if x.limited() {
		r.areas &= x.guard.readable
	}
	return r
}

// noteRights follows each slot of the watcher's group.
func (x *watcher) noteRights() {
	now := x.presentRights()
	if now == x.grants[len(x.grants)-1].rights {
		return
	}
	g := grant{rights: now, from: x.chronicle().settled + 1}
	if x.guard != nil {
		g.cause = x.guard.lastOf(x)
	}
	if x.grants = append(x.grants, g); x.subscribed() {
		x.w.Coverage["rights changed under a subscription"]++
	}
	x.w.logf("%v has the rights %+v from revision %d", x, now, g.from)
}

const limitedUser = "reader"

func (x *watcher) limited() bool { return x.user == limitedUser }

// limitedAreas are those for which the limited user gets and loses permissions. It keeps all later ones.
var limitedAreas = []byte("pqr")

// guard changes the access rules of a keyspace, and keeps a model of them. They have two users: root,
// and one whose role may read some areas.
type guard struct {
	*watching
	steward  *client
	password ed25519.PrivateKey // of both users
	readable areas              // by the limited user
	changes  []*ruleChange      // that were submitted; those that have executed are in that order
}

// ruleChange is an operation that may change the rights of some watchers.
type ruleChange struct {
	*operation
	concerns func(*watcher) bool
	apply    func() // to the model
	ackedAt  millis // 0: not yet
	slot     int    // the number of slots that all groups had executed then
}

// acknowledgedBefore may be called on nil.
func (r *ruleChange) acknowledgedBefore(at millis) bool {
	return r != nil && r.ackedAt != 0 && r.ackedAt < at
}

// newGuard enables access rules in a keyspace that has no watcher yet.
func (s *watching) newGuard(k *keyspace) *guard {
	w := s.w
	seed := w.newKey().Key
	g := &guard{watching: s, steward: w.newClient(k, w.takeKey(&w.delegates)), password: ed25519.NewKeyFromSeed(seed[:]), readable: allAreas}
	s.guard, s.chronicles[k].guarded = g, true
	if w.oneIn(4) {
		w.configure(directory.LoginTTLName, "2s")
		w.await("the policy", func() bool { return k.owner.state().Policy.Logins.TTLMillis != 0 })
		w.Coverage["logins that expire"]++
	}
	steps := []kv.Access{{Do: kv.UserAdd, User: kv.Root}, {Do: kv.UserGrant, User: kv.Root, Role: kv.Root},
		{Do: kv.UserAdd, User: limitedUser}, {Do: kv.RoleAdd, Role: limitedUser}, {Do: kv.UserGrant, User: limitedUser, Role: limitedUser},
		{Do: kv.RoleGrant, Role: limitedUser, Permission: kv.Permission{Interval: kv.Interval{Key: bulkPrefix, End: []byte{0}}, Read: true}}}
	g.readable &^= areaOf(bulkPrefix[0]) - 1
	for _, letter := range limitedAreas {
		if !w.oneIn(3) {
			steps, g.readable = append(steps, permissionOf(kv.RoleGrant, letter)), g.readable|areaOf(letter)
		}
	}
	for _, op := range append(steps, kv.Access{Do: kv.AccessEnable}) {
		o := g.submit(g.steward, op)
		w.await("a change of the access rules", func() bool { return o.done && o.executed != nil })
		w.require(w.resultOf(o).Code == kv.CodeOK, "error: %+v is refused: %v", op, w.resultOf(o).Code)
	}
	return g
}

func permissionOf(verb kv.Verb, letter byte) kv.Access {
	return kv.Access{Do: verb, Role: limitedUser, Permission: kv.Permission{Interval: kv.Prefix([]byte{letter}), Read: true}}
}

// submit makes an operation unique with a salt, which no verb here depends on.
func (g *guard) submit(c *client, op kv.Access) *operation {
	return c.begin(func(_ *client, unique int64) kv.Op {
		op.Secret = kv.Secret{Key: auth.PublicKey(g.password.Public().(ed25519.PublicKey))}
		if binary.BigEndian.PutUint64(op.Salt[:], uint64(unique)); c != g.steward {
			return op
		}
		return kv.As{User: kv.Root, Op: op}
	})
}

func (g *guard) begin(c *client, op kv.Access, concerns func(*watcher) bool, apply func()) *ruleChange {
	return g.track(g.submit(c, op), concerns, apply)
}

func (g *guard) track(o *operation, concerns func(*watcher) bool, apply func()) *ruleChange {
	r := &ruleChange{operation: o, concerns: concerns, apply: apply}
	g.changes = append(g.changes, r)
	return r
}

func (x *watcher) needsSecret() bool {
	return protocol.Has(x.c.space.rows.version, protocol.BoundLogins)
}

// asUser wraps an operation for the watcher's user. All of a watcher's logins have the same secret.
func (x *watcher) asUser(op kv.Op) kv.As {
	if x.needsSecret() {
		return kv.As{User: x.user, Salt: [16]byte(x.c.key[:]), Op: op}
	}
	return kv.As{User: x.user, Op: op}
}

// login keeps the watcher busy until its user has logged in, or failed to.
func (g *guard) login(x *watcher) {
	concerns, apply := func(y *watcher) bool { return y == x }, func() { x.loggedIn = true }
	resume := func(kv.Result) { x.pause, x.pollUntil = 0, 0 }
	if x.busy = true; !x.needsSecret() {
		op := kv.Access{Do: kv.Login, User: x.user}
		copy(op.Signature[:], ed25519.Sign(g.password, kv.LoginStatement(x.c.space.name, x.c.key, x.user)))
		x.finishWith(g.begin(x.c, op, concerns, apply).operation, resume)
		return
	}
	ask := x.c.begin(func(_ *client, unique int64) kv.Op { return kv.As{User: fmt.Sprint(unique), Op: kv.LoginChallenge{}} })
	x.finishWith(ask, func(r kv.Result) {
		if r.Code != kv.CodeOK {
			return
		}
		op := kv.SingleUseLogin{User: x.user, Challenge: r.Reply.(kv.AccessReply).Salt, Hash: kv.HashLogin(x.asUser(nil).Salt)}
		copy(op.Signature[:], ed25519.Sign(g.password, op.Statement(g.w.cluster(), x.c.space.name, x.c.key)))
		x.busy = true
		x.finishWith(g.track(x.c.begin(func(*client, int64) kv.Op { return op }), concerns, apply).operation, resume)
	})
}

func (g *guard) logout(x *watcher) *ruleChange {
	op, concerns, apply := kv.Access{Do: kv.Logout, User: x.user}, func(y *watcher) bool { return y == x }, func() { x.loggedIn = false }
	if !x.needsSecret() {
		return g.begin(x.c, op, concerns, apply)
	}
	return g.track(x.c.begin(func(_ *client, unique int64) kv.Op {
		op.Role = fmt.Sprint(unique) // which a logout ignores
		return x.asUser(op)
	}), concerns, apply)
}

// change makes a random one, and calls then once it is acknowledged or refused.
func (g *guard) change(then func(*ruleChange)) {
	w, limited := g.w, (*watcher).limited
	var r *ruleChange
	switch x, letter := pick(w, g.watchers...), pick(w, limitedAreas...); {
	case w.oneIn(5):
		w.Coverage["logouts"]++
		r = g.logout(x)
	case w.oneIn(8):
		w.Coverage["changes of a password"]++
		r = g.begin(g.steward, kv.Access{Do: kv.UserKey, User: limitedUser}, limited, func() {
			for _, y := range g.watchers {
				y.loggedIn = y.loggedIn && !limited(y)
			}
		})
	case g.readable&areaOf(letter) != 0:
		w.Coverage["permissions revoked"]++
		r = g.begin(g.steward, permissionOf(kv.RoleRevoke, letter), limited, func() { g.readable &^= areaOf(letter) })
	default:
		w.Coverage["permissions granted"]++
		r = g.begin(g.steward, permissionOf(kv.RoleGrant, letter), limited, func() { g.readable |= areaOf(letter) })
	}
	r.then = func() {
		if w.resultOf(r.operation).Code == kv.CodeOK {
			r.ackedAt = w.now
		}
		w.after(0, func() { then(r) })
	}
}

// executed applies a call to the model, and reports whether it was a change. g may be nil.
func (g *guard) executed(x execution) bool {
	if g == nil {
		return false
	}
	at := slices.IndexFunc(g.changes, func(r *ruleChange) bool { return string(r.bytes) == string(x.Op) })
	if at < 0 {
		return false
	}
	r := g.changes[at]
	if result, _ := kv.DecodeResult(x.result); result.Code != kv.CodeOK {
		return false
	}
	r.apply()
	r.slot, g.changes = g.w.Coverage["slots"], append(slices.Delete(g.changes, at, at+1), r)
	return true
}

// lastOf returns the last change of the present slot that concerns a watcher, or nil.
func (g *guard) lastOf(x *watcher) *ruleChange {
	for _, r := range slices.Backward(g.changes) {
		if r.slot == g.w.Coverage["slots"] && r.concerns(x) {
			return r
		}
	}
	return nil
}

// overdue reports whether no replica has executed a change of a watcher's rights that was acknowledged
// before some time. Tentative replies acknowledge a change before it commits. g may be nil.
func (g *guard) overdue(x *watcher, at millis) bool {
	return g != nil && slices.ContainsFunc(g.changes, func(r *ruleChange) bool { return r.executed == nil && r.acknowledgedBefore(at) && r.concerns(x) })
}

// awaitsOnlyLogins reports whether a keyspace has access rules, and is next due in days, when a login ends.
func (k *keyspace) awaitsOnlyLogins() bool {
	s := k.w.truth.watching
	guarded := s != nil && s.chronicles[k] != nil && s.chronicles[k].guarded
	return guarded && k.due() > k.last.leaseClock+kv.LoginLifetime.Milliseconds()/2
}
