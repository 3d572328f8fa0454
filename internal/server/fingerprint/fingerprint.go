package fingerprint

import (
	"crypto/sha256"
	"encoding/binary"
	"sync"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
)

// Of returns this build's fingerprint at a version that it supports.
func Of(version int) wire.Digest { return All()[version-protocol.Oldest] }

// Known reports whether this build has the fingerprint of a version.
func Known(version int) bool { return protocol.Oldest <= version && version <= protocol.Newest }

// All returns the fingerprint of every supported version, oldest first. The
// caller must not modify the result.
var All = sync.OnceValue(func() (all []wire.Digest) {
	for version := protocol.Oldest; version <= protocol.Newest; version++ {
		all = append(all, compute(version))
	}
	return all
})

// slotMillis is the agreed time between two slots. It lets a lease expire and
// makes some checkpoint boundaries fall due by time.
const slotMillis = 400

// compute returns the root after the workload, and from version 2 on after the commands too.
func compute(version int) wire.Digest {
	r := start(version)
	defer r.host.Close()
	for _, ops := range workload() {
		r.order(keyspace, ops...)
	}
	if protocol.Has(version, protocol.Writers) {
		r.order(keyspace, writerWorkload()...)
	}
	if protocol.Has(version, protocol.Transactions) {
		r.transact()
	}
	if protocol.Has(version, protocol.LightReads) {
		r.readLightly()
	}
	if protocol.Has(version, protocol.SplitLeases) {
		r.pinLease()
	}
	if protocol.Has(version, protocol.Directory) {
		r.govern()
	}
	r.host.Begin(r.now+2*r.cfg.Params.Quiet, r.wall) // an idle group checkpoints its last slot
	r.endRound()
	if uint64(r.stable) < r.request.Number {
		panic("fingerprint: the workload did not take a slot per request")
	}
	return r.root
}

var keyspace = []byte("fingerprint")

// replica is a group of one, which is also its own client and operator.
type replica struct {
	environment
	cfg     *message.Config
	host    *host.Host
	now     message.Ticks
	wall    int64
	request message.Request // the last
	stable  message.Seq
	root    wire.Digest // at stable, or the chain that noteStable makes
}

func start(version int) *replica {
	r := &replica{now: 1, wall: 1_700_000_000_000}
	r.cfg = &message.Config{Members: []auth.PublicKey{r.Public()}, Params: message.Defaults()}
	r.cfg.Params.Window, r.cfg.Params.Interval, r.cfg.Params.IntervalSize = 8, 16, 32<<10
	o := host.Options{
		Config: r.cfg, Protocol: version, Machine: kv.Machine{}, Store: storage.NewMemRows(), Sessions: host.DefaultSessions(),
		Signer: r, Verifier: r, Log: r, Outbox: r, Allowed: func(auth.PublicKey) bool { return true },
		Event: func(e pbft.Event) {
			if e.Kind == pbft.EventStable {
				r.noteStable(e, version)
			}
		},
	}
	if protocol.Has(version, protocol.Directory) {
		o.Founding = founding(r.Public(), version)
		o.First = o.Founding.FirstEpoch().Members
	}
	var err error
	r.host, err = host.Open(o, host.Recovery{Clean: true, Boot: 1, Next: 1, Records: func(func([]byte) error) error { return nil }})
	if err != nil {
		panic("fingerprint: " + err.Error())
	}
	binary.BigEndian.PutUint64(r.request.Session[:], uint64(r.wall))
	r.host.Begin(r.now, r.wall)
	r.endRound()
	return r
}

// noteStable chains the roots of all checkpoints if boundaries are lazy. The last root alone
// would show where they fell only by chance.
func (r *replica) noteStable(e pbft.Event, version int) {
	if protocol.Has(version, protocol.LazyBoundaries) {
		e.Digest = sha256.Sum256(append(r.root[:], e.Digest[:]...))
	}
	r.stable, r.root = e.Seq, e.Digest
}

func (r *replica) endRound() {
	for r.host.End(); r.host.NeedsSync(); r.host.End() {
		r.host.Synced(r.records)
	}
}

func (r *replica) order(keyspace []byte, ops ...[]byte) { r.orderAs(r, keyspace, ops...) }

func (r *replica) orderAs(s auth.Signer, keyspace []byte, ops ...[]byte) {
	r.now, r.wall = r.now+1, r.wall+slotMillis
	r.request.Keyspace, r.request.Number = keyspace, r.request.Number+1
	r.host.Begin(r.now, r.wall)
	r.host.Receive(host.Source{Replica: pbft.FromClient, Client: r.Public()}, message.NewRequest(r.cfg, s, r.request, ops).Frame())
	r.endRound()
}

// environment is the key, log and network of a replica that talks to nobody.
// Signatures do not affect execution, so they are all zero.
type environment struct{ records uint64 }

func (*environment) Public() auth.PublicKey                     { return auth.PublicKey{2} }
func (*environment) Sign([]byte) []byte                         { return make([]byte, auth.SignatureSize) }
func (*environment) Verify(auth.PublicKey, []byte, []byte) bool { return true }
func (*environment) ToReplica(int, *wire.Frame)                 {}
func (*environment) ToClient(auth.PublicKey, *wire.Frame)       {}

func (e *environment) Append([]byte) uint64 {
	e.records++
	return e.records
}
