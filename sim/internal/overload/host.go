package overload

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
)

const (
	replicaKey = 0xff // the first byte of a replica's key; a client's is its fleet
	// timeout is the default of package client.
	timeout = 5 * time.Second
	// linger is for how long a host collects the callers that have returned.
	linger = 300 * time.Microsecond
)

// query stands for the bytes of any read.
var query = wire.Encode(wire.Header{Kind: uint8(message.KindRead)}, make([]byte, 64))

// host is a process with one client. Like package client, it has a session for each keyspace.
type host struct {
	*Fleet
	result  *FleetResult
	w       *world
	id      int
	key     auth.PublicKey
	network netip.Prefix
	beat    time.Time
	links   [groupSize]*link
	joined  bool
	awake   bool
	stepAt  time.Duration // of a step that is planned

	sessions map[uint32]*hostSession // by keyspace
	active   []*hostSession          // those that want the clock
	timing   session.Timing
	window   session.SharedWindow
	value    []byte
	calls    map[uint64]func(done bool) // under way, by token
	tokens   uint64
	writes   int // that it has begun
	owed     int // of Rate, in hundredths of a write
	lease    lease
	last     *wire.Frame // its newest request
}

type hostSession struct {
	*session.Client
	active, wakes bool
}

func newHost(w *world, fleet, id int) *host {
	f := &w.Fleets[fleet]
	h := &host{Fleet: f, result: &w.result.Fleets[fleet], w: w, id: len(w.hosts),
		sessions: map[uint32]*hostSession{}, calls: map[uint64]func(bool){}, value: make([]byte, cmp.Or(f.Bytes, 160)), owed: w.random.IntN(100)}
	if f.AmongFirst {
		fleet = 0
	}
	h.key[0] = byte(fleet)
	binary.BigEndian.PutUint32(h.key[1:], uint32(id%cmp.Or(f.Keys, f.Hosts)))
	if f.Attack == Junk || f.Attack == Fetches || f.Operator {
		h.key = auth.PublicKey{0: replicaKey, 2: 1}
	}
	address := id % cmp.Or(f.Networks, f.Hosts)
	h.network = netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(fleet), byte(address >> 8), byte(address)}), 32)
	h.beat = timeAt(-w.upTo(admission.MaxBusyRedial))
	w.at(f.StartAt+w.upTo(tick), h.start)
	return h
}

func (h *host) start() {
	for seat := range h.links {
		h.open(seat)
	}
	for range h.Callers {
		h.w.at(h.LoadFrom, h.call)
	}
	if h.Lease > 0 {
		h.grant(minRetry)
	}
	h.wake()
}

func (h *host) open(seat int) {
	h.links[seat] = &link{host: h, seat: seat, epoch: h.w.epoch, redial: admission.Redial{Beat: h.beat}}
	h.links[seat].dial()
}

func (h *host) connected(seat int) {
	for _, s := range h.active {
		s.Reconnected(seat)
	}
	if h.lease.held {
		h.links[seat].send(frame{kind: read, content: query}) // its watch subscribes again
	}
	if h.Lease == 0 && h.hasQuorum() {
		h.join()
	}
	h.wake()
}

func (h *host) join() {
	if !h.joined {
		h.joined = true
		h.result.Joined++
		h.result.LastJoin = h.w.now - h.StartAt
	}
}

func (h *host) hasQuorum() bool {
	up := 0
	for _, l := range h.links {
		if l.up {
			up++
		}
	}
	return up >= h.w.cfg.Size().Quorum()
}

func (h *host) ticks() message.Ticks { return 1 + message.Ticks(h.w.now/tick) }

// wake plans a step, and asks for ticks.
func (h *host) wake() {
	w := h.w
	if h.stepAt > w.now {
		return
	}
	h.stepAt = w.now + linger
	w.at(h.stepAt, func() {
		h.step()
		if !h.awake {
			h.awake, w.awake[h.id%phases] = true, append(w.awake[h.id%phases], h)
		}
	})
}

// tick reports whether the host wants another.
func (h *host) tick() bool {
	if h.w.now >= h.LoadFrom && h.w.now < h.w.Duration {
		h.owed += h.Rate
	}
	for ; h.owed >= 100; h.owed -= 100 {
		h.write(func() {})
	}
	h.attack()
	if h.hasQuorum() || h.ticks()%10 == 0 { // otherwise only deadlines matter, and precision would slow the run
		h.step()
	}
	return len(h.active) > 0 || h.Rate > 0 || h.Attack.floods()
}

// step gives the sessions the time, and lets them send. Without a quorum of links, new calls wait.
func (h *host) step() {
	flush := h.hasQuorum()
	for _, s := range h.active { // calls that end may add some
		var out session.ClientEffects
		s.Clock(h.ticks(), &out)
		if flush {
			s.Flush(&out)
		} else {
			s.FlushReads(&out)
		}
		s.wakes = out.Wake
		h.apply(&out)
	}
	h.active = slices.DeleteFunc(h.active, func(s *hostSession) bool {
		s.active = s.wakes || s.Pending() > 0
		return !s.active
	})
}

// call is the loop of one caller.
func (h *host) call() {
	if h.w.now < h.w.Duration {
		h.write(func() { h.w.after(h.Think, h.call) })
	}
}

func (h *host) write(then func()) {
	w, began := h.w, h.w.now
	h.writes++
	h.submit(uint32(h.writes%max(h.Keyspaces, 1)), h.value, began+timeout, func(done bool) {
		if !done {
			h.result.Failed++
		} else if h.result.Done++; w.now >= w.WarmUp && w.now < w.Duration {
			h.result.Served++
			h.result.Slowest = max(h.result.Slowest, w.now-began)
		}
		then()
	})
}

func sessionID(host int, keyspace uint32) (id message.SessionID) {
	binary.BigEndian.PutUint32(id[8:], uint32(host))
	binary.BigEndian.PutUint32(id[12:], keyspace)
	return id
}

func (h *host) submit(keyspace uint32, op []byte, deadline time.Duration, then func(done bool)) {
	s := h.sessions[keyspace]
	if s == nil {
		params := session.ClientDefaults()
		if keyspace == leaseKeyspace {
			params.Retry = renewalRetry
		}
		s = &hostSession{Client: session.NewClient(h.w.cfg, params, idealsig.Signer{Key: h.key}, fmt.Append(nil, "k", keyspace), sessionID(h.id, keyspace))}
		s.ShareTiming(&h.timing)
		if !h.Eager {
			s.RepeatOnLoss()
		}
		if !h.Eager && keyspace != leaseKeyspace {
			s.ShareWindow(&h.window)
		}
		h.sessions[keyspace] = s
	}
	if !s.active {
		s.Clock(h.ticks(), &session.ClientEffects{})
		s.active, h.active = true, append(h.active, s)
	}
	h.tokens++
	h.calls[h.tokens] = then
	if h.Attack == None {
		h.w.calls++
	}
	s.Submit(h.tokens, op, 1+message.Ticks(deadline/tick))
	h.wake()
}

// receive takes a reply. One of a new epoch makes the host read the directory, and dial the new member.
func (h *host) receive(from, epoch int, p *message.Reply) {
	if old := h.links[replaced]; old.epoch < epoch {
		old.current = nil
		h.sendToAll(frame{kind: read, content: query})
		h.open(replaced)
	}
	if s := h.sessions[binary.BigEndian.Uint32(p.Session[12:])]; s != nil {
		var out session.ClientEffects
		s.Receive(from, p, &out)
		h.apply(&out)
	}
}

func (h *host) apply(out *session.ClientEffects) {
	for _, s := range out.Sends {
		h.last = s.Frame
		if s.To == message.ToAll {
			h.sendToAll(frame{content: s.Frame})
		} else {
			h.links[s.To].send(frame{content: s.Frame})
		}
	}
	for _, d := range out.Done {
		then := h.calls[d.Token]
		delete(h.calls, d.Token)
		if h.Attack == None {
			h.w.calls--
		}
		then(d.Outcome == session.OutcomeDone)
		h.wake()
	}
}

func (h *host) sendToAll(f frame) {
	for _, l := range h.links {
		l.send(f)
	}
}
