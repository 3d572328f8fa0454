package sim

import (
	"encoding/binary"
	"slices"
	"strconv"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/kv"
)

// client is one closed-loop client around a real session.Client.
type client struct {
	w       *World
	id      int
	signer  auth.Signer
	core    *session.Client
	session message.SessionID
	eff     session.ClientEffects
	life    uint32 // counts sessions
	ticking bool
	open    []int    // operations under way, by index in the history
	c       *Chooser // what it does
	mail    *Chooser // what becomes of its messages
	left    int      // operations still to begin, once healed
	begun   int      // operations before that, in every session
}

// keyspace is the one that all clients use.
var keyspace = []byte("sim")

// Kinds of operations.
const (
	opGet = iota
	opPut
	opSwap
	opOwn   // of the service that Check tries
	opLease // about leases and a key that has one: only where it executes is checked
)

// operation is one entry of the history.
type operation struct {
	client  int
	kind    int
	key     int
	value   string // of put and swap, unique
	expect  string // of swap
	op      []byte
	begun   micros
	ended   micros
	outcome session.Outcome
	done    bool
	found   string // what get, put and a failed swap saw
	swapped bool
	seq     message.Seq

	exact     bool  // a read, if not ordered: at one revision
	unordered bool  // it was not ordered
	revision  int64 // that it saw, 0: not known
}

func newClient(w *World, id int) *client {
	c := &client{w: w, id: id, signer: signerOf(w.result.Seed, "client "+strconv.Itoa(id), w.plan.real),
		c: w.source.of("workload", id), mail: w.source.of("mail", id)}
	if w.hasFleet() && id > 0 {
		c.signer = w.clients[0].signer
	}
	return c
}

func (c *client) key() auth.PublicKey { return c.signer.Public() }

func (c *client) ticks() message.Ticks { return message.Ticks(c.w.now/tick) + 1 }

// start opens a session; what an earlier life left behind is unknown.
func (c *client) start() {
	c.life++
	c.open, c.ticking = nil, false
	var id message.SessionID
	binary.BigEndian.PutUint64(id[:], uint64(epochMillis+c.w.now/millisecond))
	binary.BigEndian.PutUint64(id[8:], uint64(c.life)<<32|uint64(c.c.Choose(1<<30)))
	c.session = id
	c.core = session.NewClient(c.w.eras[len(c.w.eras)-1].cfg, session.ClientDefaults(), c.signer, keyspace, id)
	if c.id%4 == 1 {
		c.core.RepeatOnLoss() // it is told of no loss, so the slow back-off has to do
	}
	if c.id%4 != 2 { // the others ask for final replies only
		c.core.AcceptTentative()
	}
	c.settle(c.core.Clock)
	for range c.w.plan.depth {
		c.think()
	}
}

// settle runs the core once and carries out what follows.
func (c *client) settle(clock func(message.Ticks, *session.ClientEffects)) {
	clock(c.ticks(), &c.eff)
	c.apply()
}

func (c *client) apply() {
	e := &c.eff
	c.core.Flush(e)
	for _, s := range e.Sends {
		c.w.ask(c, s.To, s.Frame)
	}
	for _, done := range e.Done {
		c.complete(done)
	}
	for _, a := range e.Accused {
		if n := c.w.nodes[a.Replica]; n.correct() {
			c.w.violate(n, "I6", "a client accuses a correct replica: "+a.Reason.String())
		}
		c.w.mark("client accuses")
	}
	wake, ended := e.Wake, e.Ended
	e.Reset()
	if ended {
		c.w.mark("session ended")
		c.start()
		return
	}
	if wake && !c.ticking {
		c.ticking = true
		c.w.later(tick, event{kind: evClient, to: int32(c.id), gen: c.life})
	}
}

func (c *client) tick(life uint32) {
	if life == c.life {
		c.ticking = false
		c.settle(c.core.Clock)
	}
}

func (c *client) reply(from int, f *wire.Frame) {
	f = c.w.unpack(f)
	c.w.delivered++
	c.w.note(evReply, c.id, from, f)
	if later := c.w.config(f.Epoch); later != nil && f.Epoch > c.core.Config().Epoch { // package client follows the certificates
		c.core.Follow(later)
	}
	if p := c.core.DecodeReply(from, f); p != nil {
		c.core.Receive(from, p, &c.eff)
		c.apply()
	}
	if p := c.core.DecodeReadAnswer(from, f); p != nil {
		c.core.ReceiveRead(from, p, &c.eff)
		c.apply()
	}
}

// think begins the next operation after a while.
func (c *client) think() {
	life := c.life
	c.w.call(micros(c.c.Choose(c.w.plan.think+1)), func() {
		if c.life != life || c.w.phase > healed {
			return
		}
		if c.w.phase == healed {
			if c.left == 0 {
				return
			}
			c.left--
		} else if c.begun++; c.w.o.Operations > 0 && c.begun > c.w.o.Operations {
			return
		}
		c.begin()
	})
}

// begin submits the next operation.
func (c *client) begin() {
	w := c.w
	token := len(w.check.history)
	o := c.draw(token)
	c.open = append(c.open, token)
	deadline := c.ticks() + 100_000
	if w.o.load != nil {
		deadline = c.ticks() + w.o.load.timeout
	} else if w.phase == chaos && c.c.Choose(8) >= w.plan.patient {
		deadline = c.ticks() + message.Ticks(c.c.Scale(5, 400))
	}
	c.submit(token, &o, deadline)
	w.check.issue(o)
	c.apply()
}

// draw makes up an operation. Each is another string of bytes.
func (c *client) draw(token int) operation {
	w := c.w
	if w.o.load != nil {
		return w.o.load.operation(c, token)
	}
	if w.o.service != nil {
		return operation{client: c.id, kind: opOwn, begun: w.now, op: w.o.service.operation(c, token)}
	}
	o := operation{client: c.id, kind: c.c.Choose(3), key: c.c.Choose(w.plan.keys), begun: w.now}
	key := []byte("key " + strconv.Itoa(o.key))
	o.value = w.scarcity.pad(strconv.Itoa(token))
	if c.c.Choose(12) == 0 {
		o.kind = opLease
		o.op = w.drawLease(int64(token)+1, c.c).Encode()
		return o
	}
	one := kv.Interval{Key: key}
	get := kv.Range{Interval: one, Limit: int64(token) + 1} // the limit makes it unique
	switch o.kind {
	case opGet:
		o.op = get.Encode()
	case opPut:
		o.op = kv.Put{Key: key, Value: []byte(o.value), PrevKV: true}.Encode()
	default:
		o.expect = w.check.recent(o.key)
		o.op = kv.Txn{Compares: []kv.Compare{{Interval: one, Target: kv.TargetValue, Value: []byte(o.expect)}},
			Then: []kv.Op{kv.Put{Key: key, Value: []byte(o.value)}}, Else: []kv.Op{get}}.Encode()
	}
	return o
}

// drawLease makes up an operation about leases that no other equals.
func (w *World) drawLease(unique int64, c *Chooser) kv.Op {
	if c.Choose(2) == 0 {
		w.lease = unique
		return kv.Grant{ID: unique, TTL: int64(c.Choose(6))}
	}
	return kv.Put{Key: []byte("leased"), Value: strconv.AppendInt(nil, unique, 10), Lease: w.lease}
}

// complete files the outcome of an operation and thinks about the next.
func (c *client) complete(done session.Completion) {
	token := int(done.Token) - 1
	if at := slices.Index(c.open, token); at >= 0 {
		c.open = slices.Delete(c.open, at, at+1)
	}
	c.w.check.completed(token, done)
	c.think()
}
