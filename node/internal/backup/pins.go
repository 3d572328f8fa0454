package backup

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/jobs"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/transport"
)

const (
	pinRenewal  = time.Second // members keep a checkpoint for 5 s after the last question about it
	pinPatience = 5 * time.Second
)

// pins has the members keep one checkpoint of each group until its download begins. They may drop
// it all the same: after a restart, for lack of disk space, or for other backups. The download then takes a newer one.
type pins struct {
	inbox  *transport.Inbox
	links  map[auth.PublicKey]*transport.Link // one for each node, whatever its number of groups
	stop   func()
	worker sync.WaitGroup
	all    chan struct{} // closed once a quorum of every group keeps its checkpoint

	mu      sync.Mutex
	groups  map[uint64]*pin // until they are taken
	missing int             // groups that have no such quorum yet
}

type pin struct {
	cfg         *message.Config
	least       message.Seq // the oldest checkpoint that will do
	certificate directory.Certificate
	fetch       *message.StateFetch // of that checkpoint's head; nil: there is no certificate yet
	keepers     quorum.Set
	askedAt     time.Time
}

func (p *pin) kept() bool { return p.keepers.Len() >= p.cfg.Size().Quorum() }

// pinCheckpoints has each group take a checkpoint, and starts to pin it. The caller closes the result.
func (c *runningCluster) pinCheckpoints(ctx context.Context, s *directory.Snapshot, groups []*directory.Group) (*pins, error) {
	least := make([]message.Seq, len(groups))
	if err := jobs.Limited(ctx, parallelAsks, len(groups), func(ctx context.Context, i int) (err error) {
		least[i], err = c.checkpoint(ctx, groups[i].ID, directory.MaxHold)
		return err
	}); err != nil {
		return nil, err
	}
	p := &pins{inbox: transport.NewInbox(0), links: map[auth.PublicKey]*transport.Link{}, all: make(chan struct{}), groups: map[uint64]*pin{}, missing: len(groups)}
	for i, g := range groups {
		p.groups[g.ID] = &pin{cfg: c.Conn.Group(g.ID).Config(), least: least[i]}
		for _, member := range g.Seats.Members.Nodes {
			if p.links[member.Key] == nil {
				p.links[member.Key] = c.DialMember(s, member, p.inbox)
			}
		}
	}
	ctx, p.stop = context.WithCancel(ctx)
	p.worker.Go(func() { p.run(ctx) })
	return p, nil
}

// await returns once all checkpoints are pinned, or after pinPatience.
func (p *pins) await(ctx context.Context) {
	select {
	case <-p.all:
	case <-ctx.Done():
	case <-time.After(pinPatience):
	}
}

// take leaves a group's checkpoint to its download, whose questions pin it from then on.
// It returns nil unless that is pinned. p may be nil.
func (p *pins) take(group uint64) *pin {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	x := p.groups[group]
	if delete(p.groups, group); !x.kept() {
		return nil
	}
	return x
}

// close does nothing if p is nil.
func (p *pins) close() {
	if p == nil {
		return
	}
	p.stop()
	p.worker.Wait()
	p.inbox.Close()
	for _, link := range p.links {
		link.Close()
	}
}

func (p *pins) run(ctx context.Context) {
	poll := time.NewTicker(2 * tick)
	defer poll.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.inbox.Ready():
			for _, r := range p.inbox.Drain(nil, 64) {
				if f, err := wire.Decode(r.Frame); err == nil {
					p.receive(auth.PublicKey(r.From.Key()), f)
				}
			}
		case <-poll.C:
			p.ask()
		}
	}
}

// ask looks for the certificates that are missing, and renews the pins.
func (p *pins) ask() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, x := range p.groups {
		if waited := time.Since(x.askedAt); waited < backupPoll || x.kept() && waited < pinRenewal {
			continue
		}
		if x.askedAt = time.Now(); !x.kept() {
			p.send(x, control.Packet{Group: id, Nonce: rand.Uint64(), Body: &control.GetCheckpoint{Epoch: x.cfg.Epoch}}.Frame(x.cfg.Cluster))
		}
		if x.fetch != nil {
			p.send(x, x.fetch.Frame(x.cfg, 0))
		}
	}
}

func (p *pins) send(x *pin, f *wire.Frame) {
	for _, key := range x.cfg.Members {
		if link := p.links[key]; link != nil {
			link.Send(f.Raw())
		}
	}
}

func (p *pins) receive(from auth.PublicKey, f *wire.Frame) {
	p.mu.Lock()
	defer p.mu.Unlock()
	x := p.groups[f.Group]
	if x == nil || x.kept() {
		return
	}
	if packet, err := control.Decode(x.cfg.Cluster, f); err == nil {
		if m, ok := packet.Body.(*control.Checkpoint); ok {
			p.offer(x, m.Certificate)
		}
		return
	}
	seat := slices.Index(x.cfg.Members, from)
	m, err := message.Decode(x.cfg, f)
	if err != nil || seat < 0 || x.fetch == nil {
		return
	}
	if blob, ok := m.StateBlob(); ok && blob.ID == x.fetch.ID && blob.Held {
		if x.keepers.Add(seat); x.kept() {
			if p.missing--; p.missing == 0 {
				close(p.all)
			}
		}
	}
}

// offer tries a certificate that is newer than the last, whose checkpoint the members may have dropped.
func (p *pins) offer(x *pin, c directory.Certificate) {
	s, err := c.Verify(x.cfg, auth.Ed25519{})
	if err != nil || s.Seq < x.least || x.fetch != nil && s.Seq == x.least {
		return
	}
	x.least, x.certificate, x.keepers = s.Seq, c, 0
	x.fetch = &message.StateFetch{ID: rand.Uint64(), Seq: s.Seq, Part: message.StateHead}
	p.send(x, x.fetch.Frame(x.cfg, 0))
}
