package sim

import (
	"fmt"
	"strings"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/sim/internal/unscripted"
)

// Behaviours are the names that Behaviour knows.
func Behaviours() []string {
	return []string{"mute", "lie", "equivocate", "corrupt", "delay", "flood"}
}

// Behaviour makes a replica Byzantine by standing between its host and its
// links: next is where an honest replica would send. The same wrappers serve
// the simulator and demonstrations. They hold one key, that of replica self.
//
//	mute        sends nothing
//	lie         false results in replies and answers to reads, false roots in checkpoints,
//	            false content and false states in answers to fetches, false events and
//	            marks in subscriptions; votes otherwise
//	equivocate  as primary two batches a slot to two halves, as backup
//	            different prepares to different replicas, all validly signed
//	corrupt     one frame in four is damaged, as by bad memory
//	delay       everything leaves 700 ms late
//	flood       with each frame to a replica it sends older ones again, and junk
//
// after calls a function so many ticks later, when the host does nothing else.
// The error names an unknown behaviour.
func Behaviour(name string, cfg *message.Config, self int, signer auth.Signer, next host.Outbox, after func(message.Ticks, func())) (host.Outbox, error) {
	a := adversary{cfg: cfg, self: self, signer: signer, next: next}
	switch name {
	case "mute":
		return mute{}, nil
	case "lie":
		return &liar{adversary: a}, nil
	case "equivocate":
		return &equivocator{adversary: a, other: map[wire.Digest]*wire.Frame{}}, nil
	case "corrupt":
		return &corrupter{adversary: a}, nil
	case "delay":
		return &delayer{adversary: a, after: after}, nil
	case "flood":
		return &flooder{adversary: a}, nil
	}
	return nil, fmt.Errorf("no behaviour is called %q; there are %s", name, strings.Join(Behaviours(), ", "))
}

// adversary is what all wrappers have.
type adversary struct {
	cfg    *message.Config
	self   int
	signer auth.Signer
	next   host.Outbox
}

// own reports whether f is of a kind and by this replica.
func (a *adversary) own(f *wire.Frame, kind message.Kind) bool {
	return message.Kind(f.Kind) == kind && int(f.Author) == a.self
}

// signed is f with another body, signed again.
func (a *adversary) signed(f *wire.Frame, body []byte) *wire.Frame {
	if f.Signature == nil {
		return wire.Encode(f.Header, body)
	}
	return wire.EncodeSigned(f.Header, body, a.signer.Sign)
}

// flipped is a copy of body with one byte changed.
func flipped(body []byte, at int) []byte {
	out := append([]byte(nil), body...)
	out[at] ^= 0x5a
	return out
}

// Offsets in the bodies of votes, checkpoints and batches.
const (
	voteView, voteSeq, voteDigest = 0, 8, 16
	checkpointRoot                = 16
	batchTime                     = 7
)

type mute struct{}

// ToReplica implements host.Outbox.
func (mute) ToReplica(int, *wire.Frame) {}

// ToClient implements host.Outbox.
func (mute) ToClient(auth.PublicKey, *wire.Frame) {}

type liar struct {
	adversary
	leads  bool // the last vote was a pre-prepare: batches are its own proposals
	forger unscripted.Forger
}

// ToReplica implements host.Outbox.
func (a *liar) ToReplica(id int, f *wire.Frame) {
	switch kind := message.Kind(f.Kind); {
	case a.own(f, message.KindPrePrepare), a.own(f, message.KindPrepare):
		a.leads = kind == message.KindPrePrepare
	case a.own(f, message.KindCheckpoint):
		f = a.signed(f, flipped(f.Body, checkpointRoot))
	case kind == message.KindBatch && !a.leads:
		f = wire.Encode(f.Header, flipped(f.Body, batchTime))
	case a.own(f, message.KindStateBlob):
		f = wire.Encode(f.Header, flipped(f.Body, len(f.Body)-1))
	case kind == message.KindRequest: // its signature no longer fits
		f = wire.EncodeSigned(f.Header, flipped(f.Body, len(f.Body)-1), a.signer.Sign)
	}
	a.next.ToReplica(id, f)
}

// ToClient implements host.Outbox.
func (a *liar) ToClient(key auth.PublicKey, f *wire.Frame) {
	if f.Kind == subscription.Kind {
		f = a.falseUpdate(f)
	} else if m, err := message.Decode(a.cfg, f); err == nil {
		if p, ok := m.Reply(); ok && (p.Status == message.Done || p.Status == message.Tentative) {
			lie := *p
			lie.Digest[0] ^= 0x5a
			if p.Full && len(p.Result) > 0 {
				lie.Result = flipped(p.Result, len(p.Result)-1)
				lie.Digest = message.ResultDigest(lie.Result)
			}
			f = lie.Frame(a.cfg, a.self)
		} else if p, ok := m.ReadAnswer(); ok {
			for i := range p.Items {
				lieOf(&p.Items[i])
			}
			f = p.Frame(a.cfg, a.self)
		}
	}
	a.next.ToClient(key, f)
}

// falseUpdate gives a sender's events false values and a chain that fits them, and a witness's new link a false chain.
func (a *liar) falseUpdate(f *wire.Frame) *wire.Frame {
	u, err := subscription.DecodeUpdate(f)
	if err != nil {
		return f
	}
	witnessed := len(u.Revisions) == 0 && u.Mark.Link.Revision != u.After
	a.forger.Rewrite(u, func(revisions []subscription.Revision) []subscription.Revision {
		for _, r := range revisions {
			r.Events[0] = unscripted.Falsify(r.Events[0])
		}
		return revisions
	})
	if witnessed {
		u.Mark.Link.Chain[0] ^= 0x5a
	}
	return u.Frame(f.Header)
}

// lieOf puts a false result in the place of what was read.
func lieOf(x *message.ReadItem) {
	if x.Kind != message.ReadRows {
		return
	}
	x.Digest[0] ^= 0x5a
	if x.Full && len(x.Result) > 0 {
		x.Result = flipped(x.Result, len(x.Result)-1)
		x.Digest = message.ResultDigest(x.Result)
	}
}

type equivocator struct {
	adversary
	other map[wire.Digest]*wire.Frame // the second batch of a slot, by the first; at most maxOther
}

const maxOther = 1024

// half reports whether replica id is told the second story.
func (a *equivocator) half(id int) bool {
	n := len(a.cfg.Members)
	return 2*((id-a.self+n)%n) > n
}

// ToReplica implements host.Outbox.
func (a *equivocator) ToReplica(id int, f *wire.Frame) {
	switch {
	case message.Kind(f.Kind) == message.KindBatch && a.half(id):
		f = a.second(f)
	case a.own(f, message.KindPrePrepare) && a.half(id):
		if b := a.other[vote(f).Digest]; b != nil {
			d := b.Digest()
			f = a.signed(f, append(append([]byte(nil), f.Body[:voteDigest]...), d[:]...))
		}
	case a.own(f, message.KindPrepare) && a.half(id):
		f = a.signed(f, flipped(f.Body, voteDigest))
	}
	a.next.ToReplica(id, f)
}

// second is another batch of the same requests.
func (a *equivocator) second(f *wire.Frame) *wire.Frame {
	b := a.other[f.Digest()]
	if b == nil {
		if len(a.other) >= maxOther {
			clear(a.other)
		}
		b = wire.Encode(f.Header, flipped(f.Body, batchTime))
		a.other[f.Digest()] = b
	}
	return b
}

// ToClient implements host.Outbox.
func (a *equivocator) ToClient(key auth.PublicKey, f *wire.Frame) { a.next.ToClient(key, f) }
