package sim

import (
	"encoding/binary"
	"strconv"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// A replica is replaced by a newcomer with a new key and an empty disk, which
// takes its place in the group and in the run. Numbers of replicas stay.

// era is an epoch of the run.
type era struct {
	cfg  *message.Config
	conf *placement.Configuration
}

// renewal is a change of members under way.
type renewal struct {
	n      *node
	signer auth.Signer
	frame  *wire.Frame // what the operator sends
	epoch  uint64      // that it begins
}

// config is what was agreed on in an epoch; nil if the run never got there.
func (w *World) config(epoch uint64) *message.Config {
	if at := epoch - w.cfg.Epoch; at < uint64(len(w.eras)) {
		return w.eras[at].cfg
	}
	return nil
}

// of is the configuration in which a frame is valid.
func (w *World) of(f *wire.Frame) *message.Config {
	if c := w.config(f.Epoch); c != nil {
		return c
	}
	return w.cfg
}

// enter hears from a host that it is in an epoch: one and the same for all [I11].
// honest is where a correct replica sends in it.
func (n *node) enter(cfg *message.Config, conf *placement.Configuration, honest host.Outbox) {
	w := n.w
	n.epoch = cfg.Epoch
	if n.saboteur != nil {
		n.saboteur.Seat(cfg, n.id)
	}
	if n.misbehaves() {
		out, err := w.behaviour(n, cfg, honest)
		if err != nil {
			panic("sim: " + err.Error())
		}
		n.front = out
	}
	at := int(cfg.Epoch - w.cfg.Epoch)
	if at < len(w.eras) {
		if have := w.eras[at]; n.correct() && (have.conf.Digest() != conf.Digest() || have.cfg.Base != cfg.Base || have.cfg.Offset != cfg.Offset) {
			w.violate(n, "I11", "epoch "+strconv.Itoa(at)+" is another one here")
		}
		return
	}
	if !n.correct() {
		return
	}
	if at > len(w.eras) {
		w.violate(n, "I11", "an epoch that follows none")
		return
	}
	w.eras = append(w.eras, era{cfg, conf})
	if at == 0 {
		return
	}
	r := w.renewal
	if r == nil || r.epoch != cfg.Epoch || cfg.Members[r.n.id] != r.signer.Public() {
		w.violate(n, "I11", "an epoch that the operator did not ask for")
		return
	}
	w.mark("epoch")
	w.reached(n, momentEpoch)
	w.logf("  %d/%d epoch %d after slot %d", n.id, n.boot, at, cfg.Base.Seq)
	r.n.replaced = true
	w.call(micros(w.pace.Scale(1, 2000))*millisecond, func() { w.arriveAnew(r) })
}

// renew asks for a new member in the place of a correct one, one at a time.
func (w *World) renew(c *Chooser, n *node) {
	if w.renewal != nil || !n.correct() {
		return
	}
	last := w.eras[len(w.eras)-1]
	next := last.cfg.Epoch + 1
	r := &renewal{n: n, epoch: next, signer: signerOf(w.result.Seed, "replica "+strconv.Itoa(n.id)+" of epoch "+strconv.Itoa(int(next)), w.plan.real)}
	op := w.governance.replace(n.id, r.signer.Public())
	q := message.Request{Keyspace: pbft.ClusterKeyspace, Number: 1}
	binary.BigEndian.PutUint64(q.Session[:], uint64(epochMillis+w.now/millisecond))
	r.frame = message.NewRequest(w.cfg, w.operator, q, [][]byte{op}).Frame()
	w.check.court.noted(r.frame)
	w.renewal = r
	w.press(r, c)
}

// press sends the operator's request until it has had its effect.
func (w *World) press(r *renewal, c *Chooser) {
	if w.renewal != r || r.n.replaced || w.phase > healed {
		return
	}
	for _, n := range w.nodes {
		n.hear(w.operator.Public(), r.frame)
	}
	w.call(micros(c.Scale(100, 1000))*millisecond, func() { w.press(r, c) })
}

// arriveAnew starts the newcomer in the place of the replica that it replaces,
// once somebody can tell it the epochs.
func (w *World) arriveAnew(r *renewal) {
	n := r.n
	for _, other := range w.nodes {
		if !other.up || other.host == nil || other == n || !other.correct() || w.plan.zone.victims.Has(other.id) || other.epoch < r.epoch {
			continue
		}
		n.saved = other.saved
		if n.host != nil || n.up {
			n.die()
		}
		n.fs, n.seen, n.book, n.installed = storage.NewCrashFS(n.data.Choose), newMemory(), nil, 0
		n.corruption = corruption{} // that was the old disk's
		if w.pace.Chance(1, 2) {    // it renews its key: the rows stay
			w.mark("newcomer with rows")
		} else if n.rowFS != nil {
			if n.rows != nil {
				n.rows.Close()
			}
			n.rowFS, n.rows = storage.NewCrashFS((&source{seed: w.result.Seed + r.epoch}).of("pebble", n.slot).Choose), nil
		} else {
			n.rows = storage.NewMemRows()
		}
		w.signers[n.id], n.replaced, n.halted = r.signer, false, false
		if n.absent != zoneSilent {
			n.absent = "" // the newcomer has a host of its own
		}
		n.resume()
		n.setClockBy(other)
		w.renewal = nil
		w.mark("newcomer")
		n.start(true)
		w.connect(n)
		return
	}
	w.call(50*millisecond, func() { w.arriveAnew(r) })
}

// facade is how n sends in the present epoch.
type facade struct{ n *node }

// ToReplica implements host.Outbox.
func (f facade) ToReplica(id int, x *wire.Frame) { f.n.front.ToReplica(id, x) }

// ToClient implements host.Outbox.
func (f facade) ToClient(key auth.PublicKey, x *wire.Frame) { f.n.front.ToClient(key, x) }
