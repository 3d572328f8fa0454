package cluster

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
)

// client drives a real session along a real route. Its operations have no deadline, so
// each must end with a result.
type client struct {
	w       *world
	key     auth.PublicKey
	space   *keyspace
	session message.SessionID
	table   *route.Table
	path    *route.Path
	core    *session.Client
	effects session.ClientEffects
	open    map[uint64]*operation // by token
	tokens  uint64
	ticking bool
	process *clientProcess // nil: it shares nothing with other sessions

	signer   auth.Signer
	launched uint64 // the highest number of a request that has been sent

	watching bool
	news     func() // if not nil, it is called when the watch has reported
	seen     uint64 // the revision that the watch has reported
	load     uint64 // counts workloads; a change ends the running one
	lease    int64  // the last that it asked for
}

const (
	watchToken = 1 << 60
	noDeadline = 1 << 40
)

// operation is one call of a client.
type operation struct {
	bytes    []byte
	by       auth.PublicKey
	needs    directory.Rights
	exact    bool     // an unordered read must report the revision that it has read
	version  uint64   // that it has reported
	executed []byte   // its result on the reference
	possible []string // results of an unordered read
	early    bool     // it began after a write was accepted that the reference still lacks
	purged   bool     // it is a read that may execute once more, because a deletion may have dropped its result
	done     bool
	refused  bool
	result   []byte
	then     func()

	indexed       *indexedRead // nil unless it is one
	besideMachine bool         // replicas answer it without Execute, so its caller must check an ordered result
}

func (w *world) newClient(k *keyspace, s auth.Signer) *client {
	c := &client{w: w, key: s.Public(), signer: s, space: k, session: w.newSession(), open: map[uint64]*operation{}}
	c.table = route.NewTable(directory.NewCopy(w.founding, w.first, idealsig.Verifier{}), idealsig.Verifier{})
	c.table.Reader = c.key
	c.path = c.table.Path(k.name)
	c.core = session.NewClient(c.path.Group().Config, session.ClientDefaults(), s, k.name, c.session)
	if !w.oldTools || len(w.clients)%2 == 0 { // the others ask for final replies only
		c.core.AcceptTentative()
		c.core.RepeatOnLoss() // it is told of no loss, so the slow back-off has to do
	}
	w.net.endpoints[c.key], w.clients = c, append(w.clients, c)
	return c
}

// user returns a client with a key from the genesis.
func (w *world) user(k *keyspace) *client {
	s := w.users[0]
	w.users = w.users[1:]
	return w.newClient(k, s)
}

func (w *world) newSession() (id message.SessionID) {
	binary.BigEndian.PutUint64(id[:], uint64(startWall+w.now))
	binary.BigEndian.PutUint64(id[8:], w.random.Uint64())
	return id
}

func (c *client) ticks() message.Ticks { return message.Ticks((c.w.now-c.process.lostTime())/tick + 1) }

// close disconnects the client for good.
func (c *client) close() {
	c.load++
	delete(c.w.net.endpoints, c.key)
	c.w.clients = slices.DeleteFunc(c.w.clients, func(x *client) bool { return x == c })
}

// submit starts an operation; one that needs no rights is an unordered read.
func (c *client) submit(raw []byte, needs directory.Rights) *operation {
	return c.start(&operation{bytes: raw, needs: needs})
}

// register gives an operation the next token.
func (c *client) register(o *operation) {
	c.tokens++
	o.by = c.key
	c.open[c.tokens], c.w.truth.ops[string(o.bytes)] = o, o
	c.core.Clock(c.ticks(), &c.effects)
}

func (c *client) start(o *operation) *operation {
	if c.register(o); o.needs == 0 {
		c.space.reads = append(c.space.reads, o)
		o.early = c.space.behind
		c.space.observe(o)
		c.core.Ask(session.Read{Token: c.tokens, Op: o.bytes, Deadline: noDeadline, Exact: c.w.oneIn(2) || o.exact})
	} else {
		c.core.Submit(c.tokens, o.bytes, noDeadline)
	}
	c.step()
	return o
}

func (c *client) tellNews() {
	if c.news != nil {
		c.news()
	}
}

func (c *client) watch() {
	c.watching = true
	c.core.Watch(watchToken, c.seen)
	c.step()
}

// step makes the routing decisions that are due and carries out the session's effects.
func (c *client) step() {
	w := c.w
	if w.net.endpoints[c.key] == nil {
		return
	}
	if c.process.isPaused() {
		c.process.whenAwake(c.step)
		return
	}
	down := func(key auth.PublicKey) bool { return w.net.node(key) == nil || w.net.node(key).core == nil }
	cfg := c.core.Config()
	lost := len(slices.DeleteFunc(slices.Clone(cfg.Members), down)) < cfg.Size().Quorum()
	a := c.path.Step(c.ticks(), route.Situation{Waiting: len(c.open) > 0, Lost: lost && (c.watching || len(c.open) > 0)})
	if a.Refresh != nil {
		if up := slices.DeleteFunc(c.table.Nodes(), func(n route.Node) bool { return n.ID >= len(w.nodes) || w.nodes[n.ID].core == nil }); len(up) > 0 {
			w.net.send(c.key, w.nodes[up[a.Turn%len(up)].ID].key, control.Packet{Body: a.Refresh}.Frame(w.cluster()))
		}
	}
	c.follow()
	if a.Resend {
		c.core.Resend()
	}
	c.core.Clock(c.ticks(), &c.effects)
	for _, done := range c.effects.Done {
		c.complete(done, cfg.Group)
	}
	c.core.Flush(&c.effects)
	c.shareSignatures()
	c.process.countFirstRounds(c.core.Config(), c.effects.Sends)
	for _, s := range c.effects.Sends {
		w.hostile.overhear(c, s.Frame)
		w.truth.ranges.asked(c, s.Frame)
		for seat, member := range c.core.Config().Members {
			if s.To == message.ToAll || s.To == seat {
				w.net.send(c.key, member, s.Frame)
			}
		}
	}
	if (c.effects.Wake || a.Wake) && !c.ticking {
		c.ticking = true
		w.after(tick, func() { c.ticking = false; c.step() })
	}
	c.effects.Reset()
}

// follow moves the session to the members that its path has chosen.
func (c *client) follow() {
	if next := c.path.Group().Config; next != c.core.Config() {
		c.core.Follow(next)
	}
	c.process.share(c.core)
}

func (c *client) receive(from auth.PublicKey, f *wire.Frame) bool {
	cfg := c.core.Config()
	if p, err := control.Decode(cfg.Cluster, f); err == nil {
		switch m := p.Body.(type) {
		case *control.Refusal:
			if c.path.Refused(from, p.Group, m); m.Reason == control.Throttled {
				c.w.Coverage["throttled"]++
			}
		case *control.Route:
			_, _ = c.table.Learn(m) // a false route teaches nothing
		}
	} else if f.Group != cfg.Group {
		c.path.Stray(from)
	} else if m, err := message.Decode(cfg, f); err == nil {
		c.onMessage(c.w.net.node(from), m)
	} else if f.Epoch > cfg.Epoch {
		c.w.net.send(c.key, from, (&message.Probe{}).Frame(cfg)) // the answer has the closings
	}
	for _, a := range c.effects.Accused {
		c.w.require(c.w.net.node(cfg.Members[a.Replica]).liar != nil, "I6: a client accuses a correct member of group %d", cfg.Group)
	}
	c.step()
	return true
}

func (c *client) onMessage(from *node, m *message.Message) {
	cfg := c.core.Config()
	member := slices.Index(cfg.Members, from.key)
	if x, ok := m.Epochs(); ok {
		c.table.Follow(cfg.Group, directory.Closings{First: x.First, List: x.Closings})
	} else if x, ok := m.Reply(); ok {
		c.w.require(from.liar != nil || x.Status != message.Denied, "I3: node %d definitely denied a request that a later policy may allow", from.id)
		c.core.Receive(member, x, &c.effects)
	} else if x, ok := m.News(); ok {
		c.core.ReceiveNews(member, x, &c.effects)
	} else if x, ok := m.ReadAnswer(); ok {
		if from.liar == nil && len(x.Items) > 0 && x.Items[0].Kind == message.ReadRows {
			s := c.w.truth.ledger(cfg.Group).states[x.Seq]
			_, served := s.Serves(c.space.name)
			c.w.require(served, "I12: node %d answered a read of %s, which group %d does not serve", from.id, c.space.name, cfg.Group)
			c.w.require(s.Policy.Client(c.key).May(c.space.name, 0), "policy: node %d answered a read that it must deny", from.id)
		}
		c.core.ReceiveRead(member, x, &c.effects)
	}
}

// complete takes the group whose replies the client has counted. It may have turned to another since.
func (c *client) complete(done session.Completion, group uint64) {
	w, k, o := c.w, c.space, c.open[done.Token]
	if c.path.Answered(); done.Token == watchToken {
		w.require(done.Version <= k.revision(), "I8: a watch of %s reports a revision that does not exist", k.name)
		c.seen = done.Version
		if c.core.Watch(watchToken, c.seen); c.news != nil {
			w.after(0, c.tellNews)
		}
		return
	}
	w.Coverage["operations"]++
	delete(c.open, done.Token)
	k.reads = slices.DeleteFunc(k.reads, func(x *operation) bool { return x == o })
	switch o.done, o.result, o.version = true, done.Result, done.Version; {
	case done.Status == message.NoSpace, done.Status == message.OverQuota && (w.truth.commits != nil || len(w.truth.dir.Policy.Quotas) > 0):
		o.refused = true
		w.require(o.executed == nil, "I3: an operation on %s was refused after it executed", k.name)
	case done.Outcome != session.OutcomeDone:
		w.fail("I3: a request to %q that may still execute ended with status %v", k.name, done.Status)
	case done.Read && o.indexed != nil && o.indexed.stale != nil:
		o.indexed.stale.check(o.indexed, done)
	case done.Read && o.indexed != nil:
		o.indexed.check(done)
	case done.Read:
		w.require(slices.Contains(o.possible, string(done.Result)) || isScanTicket(done.Result), "I8: a read of %s is not linearizable", k.name)
	case o.besideMachine:
		w.Coverage["reads of events ordered"]++
	case w.truth.ledger(group).acceptEarly(c, o, done.Seq):
	case c != w.admin && !w.truth.commits.answered(c, o):
		w.require(o.executed != nil && bytes.Equal(o.executed, done.Result), "I8: a client of %s accepted a false result", k.name)
	}
	if o.then != nil {
		o.then()
	}
}
