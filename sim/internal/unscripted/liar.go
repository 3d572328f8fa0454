package unscripted

import (
	"errors"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/sim/internal/fields"
)

const (
	// maxPadding is how many bytes the liar adds to a byte string at most.
	maxPadding = 48 << 10
	// attempts is how often the liar tries to make a change that still decodes. The last stands.
	attempts = 3
)

var (
	allKinds = slices.Sorted(maps.Keys(layouts))
	// namedKinds are those that messages refer to by digest.
	namedKinds = []message.Kind{message.KindRequest, message.KindBatch, message.KindViewChange}
)

// Liar makes the lies of one replica. Its memory is bounded by the run.
type Liar struct {
	signer  auth.Signer
	cfg     *message.Config
	self    int
	mutator fields.Mutator
	focus   []message.Kind // that Invent draws from

	heard  map[message.Kind][]*wire.Frame // oldest first
	newest *wire.Frame
	known  map[wire.Digest]*wire.Frame // what its lies have named
	forged map[wire.Digest]bool
	number uint64 // of its last request

	named []*wire.Frame // by the lie that is being made
	depth int           // of forgeries that are made only to be named
}

// New makes a liar. It needs a Seat before it lies.
func New(signer auth.Signer) *Liar {
	return &Liar{signer: signer, focus: allKinds, heard: map[message.Kind][]*wire.Frame{},
		known: map[wire.Digest]*wire.Frame{}, forged: map[wire.Digest]bool{}}
}

// Seat tells the liar its group's present epoch, and which member it is.
func (l *Liar) Seat(cfg *message.Config, self int) {
	p := cfg.Params
	l.cfg, l.self = cfg, self
	l.mutator = fields.Mutator{MaxBytes: maxPadding,
		Steps: []uint64{uint64(len(cfg.Members)), uint64(p.Window), uint64(2 * p.Window), uint64(p.Interval), uint64(p.Log), uint64(p.TimeBound)},
		Digest: func(c fields.Chooser) (wire.Digest, bool) {
			if c.Choose(4) == 0 {
				return wire.Digest{}, false
			}
			return l.digest(c), true
		}}
}

// Focus restricts Invent to about half of the kinds, so that it goes deeper into each.
func (l *Liar) Focus(c fields.Chooser) {
	sure := fields.Pick(c, allKinds)
	l.focus = slices.DeleteFunc(slices.Clone(allKinds), func(k message.Kind) bool { return c.Choose(2) == 0 && k != sure })
}

// Observe shows the liar a frame that anybody has sent.
func (l *Liar) Observe(f *wire.Frame) {
	if kind := message.Kind(f.Kind); f != l.newest {
		l.newest, l.heard[kind] = f, append(l.heard[kind], f)
	}
}

// Forged reports whether the liar has signed f as a replica. Its own host would halt on such a frame.
func (l *Liar) Forged(f *wire.Frame) bool {
	return f.Signature != nil && int(f.Author) == l.self && l.forged[f.Digest()]
}

// Alter changes one field of a frame that the liar's host sends.
func (l *Liar) Alter(c fields.Chooser, f *wire.Frame) *wire.Frame {
	lie := f
	for range attempts {
		m, ok := l.parse(f)
		if !ok {
			break
		}
		l.mutator.Observe(m.Body)
		l.mutator.Mutate(c, m.Body)
		if lie, ok = l.seal(&m); ok && lie != f {
			break
		}
	}
	return lie
}

// Invent returns a message that the liar's host did not send, and perhaps frames that it names,
// in the order in which to send them. It returns none if it has no model for the kind that it drew.
func (l *Liar) Invent(c fields.Chooser) []*wire.Frame {
	l.named = nil
	lie := l.forge(c, fields.Pick(c, l.focus))
	if lie == nil {
		return nil
	}
	if c.Choose(2) == 0 {
		return []*wire.Frame{lie}
	}
	return slices.Insert(slices.Clone(l.named), c.Choose(len(l.named)+1), lie)
}

// Answer returns the frames that f asks for, if it is a Fetch of what a lie has named.
func (l *Liar) Answer(f *wire.Frame) (frames []*wire.Frame) {
	if message.Kind(f.Kind) != message.KindFetch {
		return nil
	}
	if m, ok := l.parse(f); ok {
		for _, d := range m.Body.(*message.Fetch).Digests {
			if named := l.known[d]; named != nil {
				frames = append(frames, named)
			}
		}
	}
	return frames
}

// parse takes a frame apart. f may be nil.
func (l *Liar) parse(f *wire.Frame) (parsed, bool) {
	if f == nil {
		return parsed{}, false
	}
	m, ok := parse(f)
	if !ok {
		if _, err := message.Decode(l.cfg, f); err == nil {
			panic("unscripted: the layout of a " + message.Kind(f.Kind).String() + " is outdated; update layout.go")
		}
	}
	return m, ok
}

// recall returns an overheard frame of a kind, mostly a recent one, or nil.
func (l *Liar) recall(c fields.Chooser, kind message.Kind) *wire.Frame {
	list := l.heard[kind]
	if len(list) == 0 {
		return nil
	}
	return list[len(list)-1-c.Choose(min(len(list), 1<<(2*c.Choose(6))))]
}

// forge returns a message of a kind in the liar's name, or nil.
func (l *Liar) forge(c fields.Chooser, kind message.Kind) *wire.Frame {
	m, ok := l.parse(l.recall(c, kind))
	if !ok || c.Choose(2) == 0 {
		if composed, can := l.compose(c, kind); can {
			m, ok = composed, true
		}
	}
	if !ok {
		return nil
	}
	l.adopt(&m)
	f, _ := l.seal(&m)
	if c.Choose(4) == 0 {
		return f // it is out of place already
	}
	return l.Alter(c, f)
}

// digest returns that of the frame that was sent last, or of an older or a forged one of any kind.
func (l *Liar) digest(c fields.Chooser) wire.Digest {
	f, kind := l.newest, fields.Pick(c, fields.Pick(c, [][]message.Kind{namedKinds, namedKinds, allKinds}))
	switch how := c.Choose(3); {
	case how == 2 && l.depth < 2:
		l.depth++
		f = l.forge(c, kind)
		l.depth--
	case how > 0:
		f = l.recall(c, kind)
	}
	if f == nil {
		return wire.Digest{}
	}
	l.known[f.Digest()], l.named = f, append(l.named, f)
	return f.Digest()
}

// seal signs a message, and reports whether it decodes. If the liar has the wrong role for it,
// the message moves to the next view in which it has the right one.
func (l *Liar) seal(m *parsed) (f *wire.Frame, decodes bool) {
	var err error
	for range l.cfg.Members {
		f = m.frame(l.signer)
		if _, err = message.Decode(l.cfg, f); !errors.Is(err, message.ErrAuthor) && !l.leadsOthersView(m) {
			break
		}
		m.nextView()
	}
	if f != m.original && m.signed {
		l.forged[f.Digest()] = true
	}
	return f, err == nil
}
