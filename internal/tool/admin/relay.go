package admin

import (
	"cmp"
	"context"
	"math"
	"math/rand/v2"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/transport"
)

// Relay is a node that passes a probe on to the members of some groups.
type Relay struct {
	route.Node
	Groups []uint64
}

// ProbeThrough has relays probe nodes that this host cannot reach. It returns those of the wanted
// keys that have signed an answer, once all have or ctx ends. A relay can withhold an answer, but
// can neither forge nor replay one.
func (c *Conn) ProbeThrough(ctx context.Context, relays []Relay, wanted map[auth.PublicKey]bool) (map[auth.PublicKey]bool, error) {
	identity, err := c.Identity()
	if err != nil {
		return nil, err
	}
	p := newRelayedProbe(c.root.Config().Cluster, c.key.ForRequests(), wanted)
	inbox, packets := transport.NewInbox(0), map[*transport.Link][][]byte{}
	defer inbox.Close()
	for _, r := range relays {
		frames := p.packets(r)
		link := transport.Dial(transport.DialOptions{Address: cmp.Or(c.addresses[r.ID], r.Address), Want: r.Key, Identity: identity, Inbox: inbox,
			Up: func(l *transport.Link) { l.Send(frames...) }})
		defer link.Close()
		packets[link] = frames
	}
	pause, asked := 2*pollInterval, false
	for again := time.After(pause); len(p.alive) < len(wanted); {
		select {
		case <-inbox.Ready():
			for _, r := range inbox.Drain(nil, 64) {
				p.receive(r.Frame)
			}
		case <-again: // a relay drops the probe until it has a link to the member
			for link, frames := range packets {
				asked = link.Send(frames...) || asked
			}
			pause = flow.Backoff(pause, pollInterval, time.Second)
			again = time.After(pause)
		case <-ctx.Done():
			if !asked {
				return nil, advice.Refuse("try again; see `tagma status`", "no node could be asked in time about those that this host cannot reach")
			}
			return p.alive, nil
		}
	}
	return p.alive, nil
}

// relayedProbe is the questions and the answers of one ProbeThrough.
type relayedProbe struct {
	cluster       wire.Digest
	signer        auth.Signer
	questions     map[wire.Digest]bool // one for each relay
	wanted, alive map[auth.PublicKey]bool
}

func newRelayedProbe(cluster wire.Digest, signer auth.Signer, wanted map[auth.PublicKey]bool) *relayedProbe {
	return &relayedProbe{cluster: cluster, signer: signer, questions: map[wire.Digest]bool{}, wanted: wanted, alive: map[auth.PublicKey]bool{}}
}

// packets returns what to send to a relay. The probe itself names a group that cannot exist, so
// every member signs a refusal, whatever its epoch and even if it has stopped its replica.
func (p *relayedProbe) packets(r Relay) (frames [][]byte) {
	nonce := rand.Uint64()
	probe := (&message.Probe{Nonce: nonce}).Frame(&message.Config{Cluster: p.cluster, Group: math.MaxInt64})
	p.questions[probe.Digest()] = true
	forward := control.NewForward(p.signer, r.Key, probe)
	for _, group := range r.Groups {
		frames = append(frames, control.Packet{Group: group, Nonce: nonce, Body: forward}.Frame(p.cluster).Raw())
	}
	return frames
}

func (p *relayedProbe) receive(frame []byte) {
	f, err := wire.Decode(frame)
	if err != nil {
		return
	}
	packet, err := control.Decode(p.cluster, f)
	a, ok := packet.Body.(*control.SignedAnswer)
	if err == nil && ok && p.wanted[a.Member] && p.questions[a.Question] && a.Open(auth.Ed25519{}) != nil {
		p.alive[a.Member] = true
	}
}
