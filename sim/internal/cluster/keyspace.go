package cluster

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
)

// keyspace is a reference copy that runs every operation at the moment of its first
// execution. That moment lies between call and return, so equal results prove linearizability.
type keyspace struct {
	w     *world
	name  []byte
	hash  wire.Digest
	rows  referenceRows
	reads []*operation // under way

	behind bool // a client has accepted a tentative result of the next slot

	owner  *ledger           // nil from the seal to the open
	sealed map[string]string // the rows at the seal
	last   counters

	pausedUntil int64 // agreed time until which a snapshot may put its expiries off
}

// counters are what must never decrease for a keyspace.
type counters struct {
	time, leaseClock int64
	seq, policy      uint64
}

type referenceRows struct {
	*storage.MemRows
	version int
	history int64
	clocks  clocks
	machine int // version; 0: 1
}

// History serves machine.HistoryOf.
func (r referenceRows) History() int64 { return r.history }

// Protocol serves machine.ProtocolOf.
func (r referenceRows) Protocol() int { return r.version }

// MachineVersion serves machine.MachineVersionOf.
func (r referenceRows) MachineVersion() int { return max(1, r.machine) }

// DeleteKeyspace serves kv.Drop. The reference starts again once its group has deleted the rows.
func (referenceRows) DeleteKeyspace() {}

func (t *truth) addKeyspace(g directory.FoundingGroup) {
	for names := max(1000, 50*len(t.w.founding.Groups)); ; {
		if name := fmt.Appendf(nil, "space-%d-%d", len(t.spaces), t.w.random.IntN(names)); g.Ranges.Has(directory.Position(name)) {
			t.addNamed(name, t.ledger(g.ID))
			return
		}
	}
}

func (t *truth) space(hash wire.Digest) *keyspace {
	at := slices.IndexFunc(t.spaces, func(k *keyspace) bool { return k.hash == hash })
	t.w.require(at >= 0, "I12: a row was written outside all keyspaces")
	return t.spaces[at]
}

func (k *keyspace) revision() uint64 { return k.w.reference().Version(k.rows) }

// deletion returns the operators' command that deletes the keyspace.
func (k *keyspace) deletion() *directory.RunTask {
	return &directory.RunTask{Kind: directory.DeleteKeyspace, Keyspace: k.name}
}

func (k *keyspace) advance(to counters) {
	was := k.last
	if k.last = to; to.time < was.time || to.leaseClock < was.leaseClock || to.seq < was.seq || to.policy < was.policy {
		k.w.fail("I14: %s went back from %+v to %+v", k.name, was, to)
	}
}

// repeat runs on the reference what a group has just executed.
func (k *keyspace) repeat(l *ledger, before *group.State, x execution) {
	w := k.w
	w.require(k.owner == l, "I12: group %d executed on %s, which it does not serve", l.id, k.name)
	w.require(x.Protocol >= k.rows.version, "I14: the protocol version of %s fell to %d", k.name, x.Protocol)
	w.require(x.MachineVersion == k.rows.MachineVersion(), "I14: %s ran under machine version %d, and not %d", k.name, x.MachineVersion, k.rows.MachineVersion())
	revision := k.revision()
	if k.rows.version, k.rows.history, k.rows.clocks = x.Protocol, x.history, x.clocks; x.restored {
		k.restored(l)
	} else if x.Op == nil {
		w.reference().(machine.Timed).Expire(pinnedRows{k.rows, w.truth.commits.pinsIn(k)}, x.Time)
	} else if !w.truth.commits.repeat(k, x) {
		o := w.truth.ops[string(x.Op)]
		w.require(o != nil && (o.executed == nil || o.purged) && !o.refused, "I3: an operation on %s executed twice, or after it was refused", k.name)
		o.purged = false
		may := func(s *group.State) bool { return s.Policy.Client(x.Principal).May(k.name, o.needs) }
		w.require(may(before) || may(l.state()), "policy: group %d executed an operation that it must deny", l.id)
		leaseClock := k.last.leaseClock
		if _, leased := w.reference().(machine.Leased); leased { // no other machine is told of that clock
			leaseClock = x.Time - x.LeaseLag
		}
		k.advance(counters{x.Time, leaseClock, x.Seq, before.Policy.Number})
		result, waited := k.execute(x.Call)
		w.require(bytes.Equal(result, x.result), "I8: a result on %s differs from that of the reference", k.name)
		if !waited {
			o.executed = result
		}
	}
	k.checkTimestamp(revision, before.CallTime(k.name, l.time), x)
	for _, o := range k.reads {
		k.observe(o)
	}
	w.truth.commits.noteVersions(k)
	w.truth.watching.executed(k, x)
}

// followVersion gives the reference the machine version of the group's next slot, if that group serves it.
func (k *keyspace) followVersion(l *ledger) {
	version := l.state().Policy.MachineVersion()
	if k.owner != l || version == k.rows.MachineVersion() {
		return
	}
	k.w.require(version > k.rows.MachineVersion(), "I14: the machine version of %s fell to %d", k.name, version)
	k.rows.machine = version
	for _, o := range k.reads {
		k.observe(o)
		k.w.Coverage["reads during a switch"]++
	}
}

// observe notes the result that an unordered read may return as of now.
func (k *keyspace) observe(o *operation) {
	if o.early {
		return
	}
	if k.owner != nil {
		k.rows.clocks.since = k.owner.state().StampedSince(nil)
	}
	result, _, _ := k.w.reference().Read(k.rows, machine.Call{Keyspace: k.name, Principal: o.by, Op: o.bytes, Protocol: k.rows.version, MachineVersion: k.rows.MachineVersion()})
	o.possible = append(o.possible, string(result))
}

// checkOwner checks the slots in which a group stops or starts serving the keyspace.
func (k *keyspace) checkOwner(l *ledger, before *group.State) {
	w, s := k.w, l.state()
	at := func(clock group.Clock) counters {
		return counters{max(s.CallTime(k.name, l.time), before.CallTime(k.name, l.time)), clock.At(s.Running(l.time)), uint64(len(l.slots)) + s.SeqOffset, s.Policy.Number}
	}
	switch clock, served := s.Serves(k.name); {
	case !served && k.owner == l:
		clock, _ = before.Serves(k.name)
		k.advance(at(clock))
		k.owner, k.sealed = nil, maps.Clone(l.rows[k])
	case served && k.owner != l:
		w.require(k.owner == nil, "I12: two groups serve %s", k.name)
		w.require(maps.Equal(k.sealed, l.rows[k]), "I12: the rows of %s at the open differ from those at the seal", k.name)
		stopped := k.last.leaseClock
		k.advance(at(clock))
		w.require(clock.At(s.Running(l.time)+6*second) <= stopped+second, "lease: the move of %s took time from its leases", k.name)
		k.owner = l
		w.Coverage["keyspaces moved"]++
	}
}

// checkDue requires an entry in the due index that is early enough for the next expiry.
func (k *keyspace) checkDue(l *ledger, clock group.Clock) {
	if due := k.due(); due != 0 && (k.w.custom == nil || !k.w.truth.dir.Restore.Running()) { // the reference has its old rows during a restore
		entry, ok := l.rows[k][string(slices.Concat(dueHash[:], []byte{partMachine, 0}, k.name))]
		// The index adds the rest of a pause, which is measured from the batch's time, to the agreed time.
		pauseEnd := k.pausedUntil + k.w.variation.setBack()
		k.w.require(ok && int64(binary.BigEndian.Uint64([]byte(entry))) <= max(clock.When(due), pauseEnd), "lease: the due index misses an expiry in %s", k.name)
	}
}

// checkAtRest requires that the owner, and no other group, has the rows of the reference.
func (k *keyspace) checkAtRest() {
	w := k.w
	w.require(k.owner != nil && k.owner.id == w.truth.dir.Owner(k.name).ID, "I12: the recorded owner of %s does not serve it", k.name)
	for _, l := range w.truth.ledgers {
		w.require(l == k.owner || len(l.rows[k]) == 0, "I15: group %d has kept rows of %s", l.id, k.name)
	}
	k.rows.Scan(nil, nil, func(key, value []byte) bool {
		stored, ok := k.owner.rows[k][string(slices.Concat(k.hash[:], []byte{partMachine}, key))]
		w.require(ok && stored == string(value), "I12: %s has lost a row", k.name)
		return true
	})
}
