package cluster

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/sim/internal/fields"
	"github.com/tagma-db/tagma/sim/internal/unscripted"
)

const (
	// scriptedSeeds are the first seeds, on which mutants rely. They draw no unscripted liar.
	scriptedSeeds = 41

	maxInventions = 300      // of one liar
	burst         = 16       // variants of one message in a row, so that what a node keeps of them adds up
	maxPadding    = 48 << 10 // bytes that it adds to a field
)

// dice is a random stream apart from the world's.
type dice struct{ *rand.Rand }

func newDice(seed, stream uint64) dice { return dice{rand.New(rand.NewPCG(seed, stream))} }

// Choose implements fields.Chooser.
func (d dice) Choose(n int) int { return d.IntN(n) }

func (d dice) oneIn(n int) bool { return d.IntN(n) == 0 }

// improviser is a liar without a script. It changes one field in some of what its node sends. It
// also overhears every link, and sends what others have said in its own name, changed or not. It
// knows how messages nest and are signed, but nothing of how a node treats them.
type improviser struct {
	n     *node
	dice  dice
	rate  int    // it alters one frame in so many
	pause millis // between two inventions, at most
	left  int    // inventions

	seats   map[uint64]*improvisedSeat // by group
	mutator fields.Mutator             // of control messages and their operations
	heard   [][]overheard              // control messages, by type; each list oldest first
	updater unscripted.Updater
}

// improvisedSeat makes the consensus messages of one group.
type improvisedSeat struct {
	*unscripted.Liar
	cfg *message.Config
}

type overheard struct {
	to auth.PublicKey
	f  *wire.Frame
}

// improvise makes a node an unscripted liar, before it starts.
func (w *world) improvise(n *node) {
	d := newDice(w.seed, uint64(1+n.id))
	a := &improviser{n: n, dice: d, rate: fields.Pick(d, []int{3, 10, 50}), pause: fields.Pick(d, []millis{20, 60, 150}), left: maxInventions,
		seats: map[uint64]*improvisedSeat{}, mutator: fields.Mutator{Steps: []uint64{control.Window, control.PageNumber(1, 0)}, MaxBytes: maxPadding}}
	n.liar, n.improviser, w.improvisers = &liar{n: n}, a, append(w.improvisers, a)
	w.Coverage["unscripted liars"]++
	w.after(a.pause, a.invent)
	w.maySabotage(n)
}

// enter is told of each epoch in which the node has a seat. a may be nil.
func (a *improviser) enter(cfg *message.Config, seat int) {
	if a == nil {
		return
	}
	if a.seats[cfg.Group] == nil {
		a.seats[cfg.Group] = &improvisedSeat{Liar: unscripted.New(a.n.signer())}
	}
	a.seats[cfg.Group].cfg = cfg
	a.seats[cfg.Group].Seat(cfg, seat)
}

// overhear is told of each frame that a correct node or a client sends.
func (a *improviser) overhear(to auth.PublicKey, f *wire.Frame) {
	if f.Kind == subscription.Kind {
		if lie := a.updater.Overhear(a.dice, f); lie != nil {
			a.send(to, lie)
		}
		return
	}
	if f.Kind != control.Kind {
		for _, r := range a.n.open { // requests and batches name no group
			if s := a.seats[r.id]; s != nil && (f.Group == r.id || f.Author == wire.NoAuthor) {
				s.Observe(f)
			}
		}
		return
	}
	at := slices.IndexFunc(a.heard, func(list []overheard) bool { return tagOf(list[0].f) == tagOf(f) })
	if at < 0 {
		at, a.heard = len(a.heard), append(a.heard, nil)
	}
	a.heard[at] = append(a.heard[at], overheard{to, f})
}

// intercept answers fetches of what lies have named, and reports whether to keep a frame from
// the node, which would halt on a vote that it has not cast. a may be nil.
func (a *improviser) intercept(from auth.PublicKey, f *wire.Frame) bool {
	if a == nil || a.seats[f.Group] == nil {
		return false
	}
	a.send(from, a.seats[f.Group].Answer(f)...)
	return a.seats[f.Group].Forged(f)
}

func (a *improviser) send(to auth.PublicKey, frames ...*wire.Frame) {
	for _, f := range frames {
		a.n.w.net.send(a.n.key, to, f)
	}
}

// distort returns what the node sends in place of a frame.
func (a *improviser) distort(f *wire.Frame) *wire.Frame {
	switch s := a.seats[f.Group]; {
	case !a.dice.oneIn(a.rate):
	case f.Kind == control.Kind:
		return a.rewrite(f, true)
	case s != nil:
		a.note("consensus messages", message.Kind(f.Kind).String())
		return s.Alter(a.dice, f)
	}
	return f
}

// sendUpdate sends lies in place of an update. The other liars of the group confirm some of them.
func (a *improviser) sendUpdate(to auth.PublicKey, f *wire.Frame) {
	lies, tactic := a.updater.Alter(a.dice, f)
	a.note(string(tactic), "to a subscriber")
	a.send(to, lies...)
	for _, other := range a.n.w.improvisers {
		if s := other.seats[f.Group]; other != a && s != nil && len(lies) > 0 && a.dice.oneIn(2) {
			other.note("marks of another liar", "to a subscriber")
			other.send(to, unscripted.Second(lies[0], subscription.Header(s.cfg, slices.Index(s.cfg.Members, other.n.key))))
		}
	}
}

// invent sends a message that the node did not, also to groups that it has left.
func (a *improviser) invent() {
	w := a.n.w
	if a.left == 0 || a.n.gone {
		return
	}
	a.left--
	w.after(1+a.dice.Int64N(a.pause), a.invent)
	if s := a.seats[a.dice.Uint64N(w.truth.dir.Head.NextGroup)]; s != nil && a.dice.oneIn(2) {
		frames := s.Invent(a.dice)
		for _, f := range frames {
			a.note("consensus messages", "an additional "+message.Kind(f.Kind).String())
		}
		a.spread(s.cfg.Members, frames...)
	} else if len(a.heard) > 0 {
		list := fields.Pick(a.dice, a.heard)
		x := list[len(list)-1-a.dice.IntN(min(len(list), 1<<a.dice.IntN(12)))] // mostly a recent one
		audience := []auth.PublicKey{x.to}
		if a.dice.oneIn(2) {
			audience = fields.Pick(a.dice, w.truth.dir.LiveGroups()).Seats.Members.Keys()
		}
		for range fields.Pick(a.dice, []int{1, 1, 1, burst}) {
			a.spread(audience, a.rewrite(x.f, !a.dice.oneIn(4)))
		}
	}
}

// spread sends frames to all of an audience, or to some.
func (a *improviser) spread(audience []auth.PublicKey, frames ...*wire.Frame) {
	all := len(audience) == 1 || a.dice.oneIn(2)
	for _, to := range audience {
		if to != a.n.key && (all || a.dice.oneIn(2)) {
			a.send(to, frames...)
		}
	}
}

// rewrite returns a control message in the liar's name, and may change one field of it or of the operation in it.
func (a *improviser) rewrite(f *wire.Frame, change bool) *wire.Frame {
	w := a.n.w
	p, err := control.Decode(w.cluster(), f)
	if err != nil {
		return f
	}
	a.mutator.Observe(&p)
	if q, op := w.relayed(p); op != nil {
		a.mutator.Observe(op)
		if change && !a.dice.oneIn(8) {
			a.changeOperation(op)
			change = false
		}
		own := message.Request{Keyspace: q.Keyspace, Session: q.Session, Number: q.Number, Acked: q.Acked}
		p.Body = &control.Relay{Request: message.NewRequest(w.first.Config, a.n.signer(), own, [][]byte{control.EncodeOp(p.Group, op)}).Frame().Raw()}
	}
	if change {
		a.note(fmt.Sprintf("%T", p.Body), a.mutator.Mutate(a.dice, &p))
	}
	return p.Frame(f.Cluster)
}

// changeOperation changes one field. A statement's digest may follow its value, as a signature does.
func (a *improviser) changeOperation(op control.Op) {
	field := a.mutator.Mutate(a.dice, op)
	a.note(fmt.Sprintf("%T", op), field)
	if x, ok := op.(*control.Witness); ok && strings.HasSuffix(field, ".Value") && a.dice.oneIn(2) {
		for i, st := range x.Statements {
			if st.Value != nil {
				x.Statements[i].Digest = sha256.Sum256(st.Value)
			}
		}
	}
}

func (a *improviser) note(what, detail string) {
	a.n.w.Coverage["unscripted "+what]++
	a.n.w.logf("node %d lies in %s: %s", a.n.id, what, detail)
}
