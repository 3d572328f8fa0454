package exec

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/machine"
)

// Subscribers are told what committed slots write. See subscription.Hub for the methods.
type Subscribers interface {
	Observer(keyspace wire.Digest) changes.Observer
	Wrote(keyspace wire.Digest, key, value []byte)
}

// Feed has Execute tell subscribers of its writes. The scratch copy of a tentative execution has none.
func (x *Executor) Feed(s Subscribers) { x.subscribers = s }

// machinePrefixBytes is the length of MachinePrefix.
const machinePrefixBytes = 1 + len(wire.Digest{}) + 1

// tellSubscribers passes on the writes to machine rows. Every write of a slot comes
// through here, including those that bypass the machine, as a restore's and a deletion's do.
func (t *tracked) tellSubscribers(key, value []byte) {
	if t.subscribers != nil && len(key) >= machinePrefixBytes && key[0] == spacePartition && key[machinePrefixBytes-1] == partMachine {
		t.subscribers.Wrote(wire.Digest(key[1:]), key[machinePrefixBytes:], value)
	}
}

// Observer implements changes.ObservedRows.
func (s *scoped) Observer() changes.Observer {
	if s.t.subscribers == nil {
		return nil
	}
	return s.t.subscribers.Observer(wire.Digest(s.prefix[1:]))
}

// Unmetered implements changes.ObservedRows.
func (s *scoped) Unmetered() machine.Rows {
	return &scoped{t: &tracked{store: s.store, version: s.t.version, machine: s.t.machine}, store: s.store, prefix: s.prefix}
}
