package sim

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strconv"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// hostileKeyspace is the only keyspace that the hostile client may write.
var hostileKeyspace = []byte("hostile")

// hostileClient holds valid client keys and follows no protocol. It attacks until the
// correct clients have finished, so their requests must complete in spite of it (I9).
type hostileClient struct {
	w     *World
	c     *Chooser
	pause micros // between two attacks, on average
	count int    // of attacks

	confined []auth.Signer // as many as a quorum; each may use only hostileKeyspace
	readOnly auth.Signer   // may read every keyspace
	stranger auth.Signer   // is not in the policy

	session message.SessionID
	number  uint64
	seen    ring // requests of any client

	issued   map[string]requestID // by operation; bounded by the run
	executed map[requestID]execution
}

// requestID names what may execute at most once.
type requestID struct {
	client  auth.PublicKey
	session message.SessionID
	number  uint64
}

type execution struct {
	op string
	place
}

// newHostileClient returns nil for a run that has none.
func newHostileClient(w *World) *hostileClient {
	o, c := &w.o, w.source.of("hostile")
	undisturbed := o.Calm || o.Crash || len(o.Faults) > 0 || o.service != nil
	if !o.Hostile && (undisturbed || !c.Chance(3, 4)) {
		return nil
	}
	key := func(name string) auth.Signer { return signerOf(w.result.Seed, "hostile "+name, w.plan.real) }
	h := &hostileClient{w: w, c: c, pause: micros(c.Scale(30, 250)) * millisecond, readOnly: key("reader"), stranger: key("stranger"),
		issued: map[string]requestID{}, executed: map[requestID]execution{}}
	for i := range w.cfg.Size().Quorum() {
		h.confined = append(h.confined, key(strconv.Itoa(i)))
	}
	w.mark("hostile client")
	return h
}

// register gives its keys their rights.
func (h *hostileClient) register(p *directory.Policy) {
	for _, s := range h.confined {
		p.Put(directory.Client{Key: s.Public(), Rights: directory.AdminAt(p.Protocol), Keyspaces: []string{string(hostileKeyspace)}})
	}
	p.Put(directory.Client{Key: h.readOnly.Public()})
}

// attackLater makes the next attack after a while. Each has its own Chooser, so that
// Shrink can remove any of them.
func (h *hostileClient) attackLater() {
	w := h.w
	w.call(2*h.pause-micros(h.c.Choose(int(2*h.pause))), func() {
		if w.phase > healed {
			return
		}
		h.count++
		c := w.source.of("attack", h.count)
		if i := c.Choose(len(attacks)+1) - 1; i >= 0 {
			w.mark("attack: " + attacks[i].name)
			w.logf("attack: %s", attacks[i].name)
			attacks[i].run(h, c)
		}
		h.attackLater()
	})
}

// config is the newest that a correct replica has entered.
func (h *hostileClient) config() *message.Config { return h.w.eras[len(h.w.eras)-1].cfg }

// next returns a request with a new number, now and then in a new session.
func (h *hostileClient) next(c *Chooser, keyspace []byte) message.Request {
	if h.number == 0 || c.Chance(1, 16) {
		binary.BigEndian.PutUint64(h.session[:], uint64(epochMillis+h.w.now/millisecond))
		h.number = 0
	}
	h.number++
	return message.Request{Keyspace: keyspace, Session: h.session, Number: h.number, Acked: h.number - min(h.number, uint64(c.Between(1, 8)))}
}

// sign returns the frame of a request with one operation.
func (h *hostileClient) sign(s auth.Signer, q message.Request, op []byte) *wire.Frame {
	f := message.NewRequest(h.w.cfg, s, q, [][]byte{op}).Frame()
	h.w.check.court.noted(f)
	h.seen.add(f)
	return f
}

// put returns the frame of a request that writes a value of its own.
func (h *hostileClient) put(s auth.Signer, q message.Request) *wire.Frame {
	op := kv.Put{Key: []byte("key 0"), Value: []byte("hostile " + strconv.Itoa(len(h.issued)))}.Encode()
	h.issued[string(op)] = requestID{s.Public(), q.Session, q.Number}
	return h.sign(s, q, op)
}

// send delivers a frame over the links of a key, to the nodes that to selects.
func (h *hostileClient) send(from auth.Signer, f *wire.Frame, to func(*node) bool) {
	for _, n := range h.w.nodes {
		if to(n) {
			h.w.call(micros(h.w.plan.delay+h.c.Choose(h.w.plan.jitter)), func() { n.hear(from.Public(), f) })
		}
	}
}

func allNodes(*node) bool { return true }

// someNodes draws a subset.
func (h *hostileClient) someNodes(c *Chooser) func(*node) bool {
	chosen := slices.DeleteFunc(slices.Clone(h.w.nodes), func(*node) bool { return c.Chance(1, 2) })
	return func(n *node) bool { return slices.Contains(chosen, n) }
}

// checkExecution checks an execution in hostileKeyspace at a correct replica: of all
// requests with one number at most one executes, in one place and with one result.
func (h *hostileClient) checkExecution(n *node, call machine.Call, nth int, result []byte) {
	id, issued := h.issued[string(call.Op)]
	x := execution{string(call.Op), place{call.Seq, nth, sha256.Sum256(result)}}
	switch have, again := h.executed[id]; {
	case !issued || id.client != call.Principal || id.client != h.confined[0].Public():
		h.w.violate(n, "I2", "executed a request that its client did not sign, or had no right to")
	case !again:
		h.executed[id] = x
		h.w.mark("hostile request executed")
	case have.op != x.op || have.seq != x.seq || have.nth != x.nth:
		h.w.violate(n, "I3", "a request number of the hostile client executed at "+strconv.Itoa(int(have.seq))+" and at "+strconv.Itoa(int(x.seq)))
	case have.result != x.result:
		h.w.violate(n, "I4", "a request of the hostile client has two results")
	}
}

// checkAnswer checks a frame that a correct replica sends to a key. The confined keys and
// the stranger only ever ask to read what they may not, so any data is a leak.
func (h *hostileClient) checkAnswer(n *node, key auth.PublicKey, f *wire.Frame) {
	if key != h.stranger.Public() && !slices.ContainsFunc(h.confined, func(s auth.Signer) bool { return s.Public() == key }) {
		return
	}
	kind := message.Kind(f.Kind)
	leak := kind == message.KindStateBlob || kind == message.KindNews
	if p, err := control.Decode(h.w.cfg.Cluster, f); err == nil {
		proof, ok := p.Body.(*control.Proof)
		leak = ok && (proof.Status == control.Proven || proof.Newest != 0)
	} else if m, err := message.Decode(h.w.of(f), f); err == nil {
		if a, ok := m.ReadAnswer(); ok {
			leak = slices.ContainsFunc(a.Items, func(x message.ReadItem) bool { return x.Kind == message.ReadRows || x.Version != 0 })
		}
	}
	if leak {
		h.w.violate(n, "access", "answered a key that may not read the keyspace: "+kind.String())
	}
}

// owns reports whether a call is in the hostile client's keyspace. h may be nil.
func (h *hostileClient) owns(call machine.Call) bool {
	return h != nil && bytes.Equal(call.Keyspace, hostileKeyspace)
}
