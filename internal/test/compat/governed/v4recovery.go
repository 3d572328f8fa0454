package governed

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/internal/server/multihost/salvage"
	"github.com/tagma-db/tagma/internal/state/storage"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
)

// survivor keeps the log of a replica's first epoch, as if the replica stopped at its end.
type survivor struct {
	options host.Options
	log     multihost.History
	stopped bool
}

func (s *survivor) Append(record []byte) uint64 {
	s.stopped = s.stopped || len(host.KnownClosings(s.options.Config, storage.NewMemRows(), [][]byte{record})) > 0
	if !s.stopped {
		s.log.Records = append(s.log.Records, bytes.Clone(record))
	}
	return s.options.Log.Append(record)
}

// offline returns the options that decide execution, with an empty store.
func (s *survivor) offline() host.Options {
	o := s.options
	return host.Options{Config: o.Config, First: o.First, Machine: o.Machine, Sessions: o.Sessions, Founding: o.Founding,
		Protocol: o.Protocol, Verifier: o.Verifier, Store: storage.NewMemRows()}
}

func (s *survivor) donor(g *directory.Group) (*salvage.Donor, error) {
	o := s.options
	fence := directory.Signature{Key: o.Signer.Public(), Bytes: o.Signer.Sign(directory.FenceStatement(g.ID, g.Successor, g.Origin))}
	offer := salvage.Offer{Export: multihost.Export{Fence: fence, Records: s.log.Records}}
	var state *host.Remains
	logs := salvage.Read(&directory.Epoch{Config: o.Config, Members: o.First}, g, []salvage.Log{offer.Log()}, o.Verifier)
	_, err := logs.Reach(func(slot message.Seq) (_ *host.Remains, err error) {
		state, err = host.OpenAt(s.offline(), host.Recovery{Records: s.log.Replay, Next: 1, Boot: 1}, slot)
		return state, err
	})
	if err != nil {
		return nil, err
	}
	return salvage.NewDonor(offer, state)
}

// doomed is a cluster whose group 1, on nodes 4 to 7, has a keyspace with a login and will be lost.
type doomed struct {
	*cluster
	survivors map[int]*survivor // by node
}

func startDoomed(t *w.Transcript) *doomed {
	c := &doomed{survivors: map[int]*survivor{}}
	c.cluster = startWith(t, 4, 2, func(o *host.Options) {
		if o.Config.Group == 1 {
			s := &survivor{options: *o}
			c.survivors[4+len(c.survivors)], o.Log = s, s
		}
	})
	c.startMove(1)
	c.finishMove(c.groups[0], c.groups[1])
	c.groups[1].protect()
	return c
}

func (c *doomed) must(err error) {
	if err != nil {
		c.T.Fatal(err)
	}
}

// rebuild replaces group 1, and records the state that every build must attest.
func (c *doomed) rebuild(survivors, destroyed []int) {
	c.run("recover", &directory.Recover{Groups: []directory.Replacement{{Group: 1, Survivors: survivors, Members: []int{0, 1, 2, 3}}},
		Concessions: directory.Concessions{Destroyed: destroyed, AcceptLoss: true}})
	d, donors := c.directory(), map[int]*salvage.Donor{}
	for _, id := range survivors {
		donor, err := c.survivors[id].donor(d.Group(1))
		c.must(err)
		donors[id] = donor
	}
	var b *salvage.Builder
	var answers []func()
	b = salvage.NewBuilder(salvage.Job{Directory: d, Group: 1, Options: c.survivors[4].offline(), MaxOffer: control.MaxExport,
		Store: func(message.Seq) (salvage.Store, error) { return storage.NewMemRows(), nil },
		Send: func(to placement.Node, p control.Packet) {
			id := slices.IndexFunc(d.Nodes, func(n *directory.Node) bool { return n.Key == to.Key })
			p.Body = donors[id].Answer(p)
			answers = append(answers, func() { b.Receive(id, p) })
		}})
	for now, fetched := message.Ticks(1), false; !fetched; now++ {
		var err error
		fetched, err = b.Tick(now)
		c.must(err)
		for ; len(answers) > 0; answers = slices.Delete(answers, 0, 1) {
			answers[0]()
		}
	}
	a, err := b.Finish(storage.NewMemRows())
	c.must(err)
	c.Note("the successor starts at slot %d with root %x; lossy: %t", a.Base.Seq, a.Base.Root[:12], a.Lossy)
	for _, key := range c.keys[:2] {
		c.control("attest", key, &control.Attest{Attestation: *a})
	}
}

func endedLogins(t *w.Transcript) { startDoomed(t).rebuild([]int{4}, []int{5, 6, 7}) }

func destroyedKeys(t *w.Transcript) {
	c := startDoomed(t)
	c.rebuild([]int{4, 5}, []int{6, 7})
	c.opinion("a destroyed node answers", 7, directory.Up)
	c.Note("it is %v", c.directory().Node(7).State)
	c.control("it renews its key", w.Caller, &control.Renew{Renewal: directory.NewRenewal(c.Config.Cluster, w.Signer(7), w.Signer(30))})
	c.run("replace it", &directory.ReplaceNode{ID: 7, With: identity(31)})
}

// closedEpochs loses a group that has ended an epoch, and cannot have begun the next.
func closedEpochs(t *w.Transcript) {
	c := startDoomed(t)
	c.run("add", &directory.AddNodes{Nodes: []directory.Identity{identity(8)}})
	c.plan("change a seat", &directory.SetMembers{Group: 1, Nodes: []int{4, 5, 6, 8}})
	c.relay()
	for _, node := range []byte{8, 4, 5} {
		c.groups[1].say("ready", w.Signer(node), 0, control.NewStatement(control.TopicReady, 0, 1, nil))
	}
	c.rebuild([]int{4, 5}, []int{6, 7, 8})
}
