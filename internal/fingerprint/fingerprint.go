package fingerprint

import (
	"encoding/binary"
	"sync"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/internal/protocol"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/storage"
	"github.com/tagma-db/tagma/wire"
)

// Of returns this build's fingerprint at a version that it supports.
func Of(version int) wire.Digest { return All()[version-protocol.Oldest] }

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

// compute orders the workload in a group of one and returns the last stable root.
func compute(version int) (root wire.Digest) {
	env := &environment{}
	cfg := &pbft.Config{Members: []auth.PublicKey{env.Public()}, Params: pbft.Defaults()}
	cfg.Params.Window, cfg.Params.Interval, cfg.Params.IntervalSize = 8, 16, 32<<10
	var stable pbft.Seq
	h, err := host.Open(host.Options{
		Config: cfg, Protocol: version, Machine: kv.Machine{}, Store: storage.NewMemRows(), Sessions: host.DefaultSessions(),
		Signer: env, Verifier: env, Log: env, Outbox: env, Allowed: func(auth.PublicKey) bool { return true },
		Event: func(e pbft.Event) {
			if e.Kind == pbft.EventStable {
				stable, root = e.Seq, e.Digest
			}
		},
	}, host.Recovery{Clean: true, Boot: 1, Next: 1, Records: func(func([]byte) error) error { return nil }})
	if err != nil {
		panic("fingerprint: " + err.Error())
	}
	defer h.Close()

	now, wall := pbft.Ticks(1), int64(1_700_000_000_000)
	endRound := func() {
		for h.End(); h.NeedsSync(); h.End() {
			h.Synced(env.records)
		}
	}
	h.Begin(now, wall)
	endRound()
	request := pbft.Request{Keyspace: []byte("fingerprint")}
	binary.BigEndian.PutUint64(request.Session[:], uint64(wall))
	for _, ops := range workload() {
		now, wall = now+1, wall+slotMillis
		request.Number++
		h.Begin(now, wall)
		h.Receive(host.Source{Replica: pbft.FromClient, Client: env.Public()}, pbft.NewRequest(cfg, env, request, ops).Frame())
		endRound()
	}
	h.Begin(now+2*cfg.Params.Quiet, wall) // an idle group checkpoints its last slot
	endRound()
	if uint64(stable) != request.Number {
		panic("fingerprint: the workload did not take one slot per request")
	}
	return root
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
