package unscripted

import (
	"math/rand/v2"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/sim/internal/fields"
)

// Action is what a Saboteur does with a frame.
type Action string

// The actions.
const (
	Passes  Action = "passes"
	Drops   Action = "drops"
	Delays  Action = "delays"
	Changes Action = "changes"
)

// Deed is the treatment of one frame.
type Deed struct {
	Action      Action
	Frame       *wire.Frame // to send; nil if it is dropped
	DelayMillis int64
}

// Saboteur decides what becomes of each frame that a faulty node sends. Its memory is bounded by the run.
//
// Independent coin flips rarely stall a protocol, because some retry soon gets through. A stall needs
// a lie that is kept up. So a Saboteur has habits:
//
//  1. It divides time into eras. In each it has a usual habit for consensus, one for control messages,
//     and one for subscriptions.
//  2. Some kinds get a habit of their own, which may differ for each receiver.
//  3. A habit is a cycle of up to four moves. Each passes, drops, delays or changes a frame, and
//     most changes are the same in every round of the cycle.
//
// For example, for 40 s it drops all consensus messages, adds 5,000 to one field of the clock
// readings that it gives node 1, and drops every second one of those for node 2.
type Saboteur struct {
	c       fields.Chooser
	signer  auth.Signer
	longest int64 // era, in milliseconds; 0: an era may last for ever
	era     era

	seats   map[uint64]*Liar // by group
	last    *Liar            // to have been seated
	mutator fields.Mutator   // of all but consensus messages
	forged  map[wire.Digest]bool

	unsent []*wire.Frame        // specimens of the kinds that are left in this round of Forge
	models map[Kind]*wire.Frame // the last that the node has received
}

// era is a period in which the habits stay the same. They are drawn when they are first needed.
type era struct {
	end     int64
	honest  bool
	special int             // one kind in so many has a habit of its own
	usual   map[uint8]habit // by frame kind; 0 stands for all of consensus
	kinds   map[Kind]habit  // empty if each receiver has its own
	links   map[link]*progress
}

type link struct {
	kind Kind
	to   auth.PublicKey
}

type habit []move

type move struct {
	action      Action
	delayMillis int64
	seed        uint64 // of a change; 0: each is new
}

// progress is the place of one kind and receiver in its habit.
type progress struct {
	habit habit
	count int
}

// seeded repeats the choices of a change.
type seeded struct{ *rand.Rand }

// Choose implements fields.Chooser.
func (s seeded) Choose(n int) int { return s.IntN(n) }

// NewSaboteur returns one that needs a Seat before it is used. With a longest era, a quarter of the
// eras are honest, so that whatever needs this node can end. Choices of 0 leave every frame alone.
func NewSaboteur(c fields.Chooser, signer auth.Signer, longestEraMillis int64) *Saboteur {
	return &Saboteur{c: c, signer: signer, longest: longestEraMillis, seats: map[uint64]*Liar{}, forged: map[wire.Digest]bool{}, models: map[Kind]*wire.Frame{},
		mutator: fields.Mutator{MaxBytes: maxPadding, Steps: []uint64{control.Window, 300, 1500, 5000, 30_000}}}
}

// Seat tells the saboteur a group's present epoch, and which member its node is.
func (s *Saboteur) Seat(cfg *message.Config, self int) {
	if s.seats[cfg.Group] == nil {
		s.seats[cfg.Group] = New(s.signer)
	}
	s.last = s.seats[cfg.Group]
	s.last.Seat(cfg, self)
}

// Treat returns what becomes of a frame that the node sends at some time.
func (s *Saboteur) Treat(nowMillis int64, to auth.PublicKey, f *wire.Frame) Deed {
	if nowMillis >= s.era.end {
		s.beginEra(nowMillis)
	}
	if s.era.honest {
		return Deed{Action: Passes, Frame: f}
	}
	at := link{KindOf(f), to}
	p := s.era.links[at]
	if p == nil {
		p = &progress{habit: s.habitFor(at.kind, f.Kind)}
		s.era.links[at] = p
	}
	m := p.habit[p.count%len(p.habit)]
	p.count++
	switch m.action {
	case Drops:
		return Deed{Action: Drops}
	case Changes:
		c := s.c
		if m.seed != 0 {
			c = seeded{rand.New(rand.NewPCG(m.seed, 0))}
		}
		if lie := s.change(c, f); lie.Digest() != f.Digest() {
			return Deed{Action: Changes, Frame: lie}
		}
		return Deed{Action: Passes, Frame: f}
	}
	return Deed{m.action, f, m.delayMillis}
}

func (s *Saboteur) beginEra(now int64) {
	s.era = era{end: 1<<63 - 1, special: fields.Pick(s.c, []int{8, 3, 2, 1}), usual: map[uint8]habit{}, kinds: map[Kind]habit{}, links: map[link]*progress{}}
	switch {
	case s.longest != 0:
		s.era.end, s.era.honest = now+1+int64(s.c.Choose(int(s.longest))), s.c.Choose(4) == 0
	case s.c.Choose(3) > 0:
		s.era.end = now + 500<<s.c.Choose(7)
	}
}

// habitFor draws the habit for one receiver of a kind.
func (s *Saboteur) habitFor(kind Kind, family uint8) habit {
	if family != control.Kind && family != subscription.Kind {
		family = 0
	}
	if s.era.usual[family] == nil {
		s.era.usual[family] = habit{{action: fields.Pick(s.c, []Action{Passes, Passes, Drops})}}
		if s.c.Choose(4) == 3 {
			s.era.usual[family] = s.drawHabit()
		}
	}
	h, drawn := s.era.kinds[kind]
	if !drawn {
		if s.c.Choose(s.era.special) < s.era.special-1 {
			h = s.era.usual[family]
		} else if s.c.Choose(2) == 0 {
			h = s.drawHabit()
		}
		s.era.kinds[kind] = h
	}
	if h == nil {
		return s.drawHabit()
	}
	return h
}

func (s *Saboteur) drawHabit() habit {
	h := make(habit, fields.Pick(s.c, []int{1, 1, 2, 2, 3, 4}))
	for i := range h {
		switch h[i].action = fields.Pick(s.c, []Action{Passes, Passes, Drops, Drops, Delays, Changes}); h[i].action {
		case Delays:
			h[i].delayMillis = int64(1 + s.c.Choose(16<<s.c.Choose(9)))
		case Changes:
			h[i].seed = uint64(min(s.c.Choose(4), 1) * s.c.Choose(1<<30))
		}
	}
	return h
}

// change alters one field of a frame, and signs the result if the frame was signed.
func (s *Saboteur) change(c fields.Chooser, f *wire.Frame) *wire.Frame {
	switch f.Kind {
	case control.Kind:
		p, err := control.Decode(f.Cluster, f)
		if err != nil {
			return f
		}
		s.mutate(c, &p)
		return p.Frame(f.Cluster)
	case subscription.Kind:
		u, err := subscription.DecodeUpdate(f)
		if err != nil {
			return f
		}
		s.mutate(c, u)
		return u.Frame(f.Header)
	}
	l := s.seats[f.Group]
	if l == nil {
		l = s.last
	}
	l.Observe(f)
	lie := l.Alter(c, f)
	if lie != f && lie.Signature != nil {
		s.forged[lie.Digest()] = true
	}
	return lie
}

func (s *Saboteur) mutate(c fields.Chooser, ptr any) {
	s.mutator.Observe(ptr)
	s.mutator.Mutate(c, ptr)
}

// Receive shows the saboteur a frame for its node, and reports whether to keep it from the node,
// which would halt on a vote that it has not cast.
func (s *Saboteur) Receive(f *wire.Frame) (intercepted bool) {
	s.models[KindOf(f)] = f
	return f.Signature != nil && s.forged[f.Digest()]
}

// Forge returns a message that the node did not send. It goes through all kinds in a random order,
// so it also covers those that only clients and tools send, or that only they ask for.
func (s *Saboteur) Forge() *wire.Frame {
	if len(s.unsent) == 0 {
		s.unsent = specimens(s.last.cfg, s.last.self, s.signer)
	}
	at, last := s.c.Choose(len(s.unsent)), len(s.unsent)-1
	f := s.unsent[at]
	s.unsent[at], s.unsent = s.unsent[last], s.unsent[:last]
	if model := s.models[KindOf(f)]; model != nil && s.c.Choose(4) > 0 {
		f = model
	}
	if s.c.Choose(4) == 0 {
		return f
	}
	return s.change(s.c, f)
}
