package control

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/codectest"
)

func TestInvalidReportsDoNotDecode(t *testing.T) {
	const most = directory.MaxFigure
	codectest.Refuses(t, &Accusation{Charge: message.ChargeBatch, Seat: quorum.MaxN - 1},
		&Accusation{}, &Accusation{Charge: message.ChargeBatch, Seat: -1}, &Accusation{Charge: message.ChargeBatch, Seat: quorum.MaxN})
	codectest.Refuses(t, &Links{Peers: []PeerTraffic{{Peer: Clients}}}, &Links{Peers: []PeerTraffic{{Peer: Clients - 1}}})
	codectest.Refuses(t, &Locks{List: []Lock{{}}}, &Locks{List: []Lock{{AgeMillis: -1}}})
	codectest.Refuses(t, &SourceLoad{Load: most}, &SourceLoad{Load: -1}, &SourceLoad{Calls: -1}, &SourceLoad{Load: most + 1}, &SourceLoad{Calls: most + 1})
	codectest.Refuses(t, &Traffic{Total: most}, &Traffic{Total: -1}, &Traffic{Total: most + 1})
	busiest := func(list ...KeyspaceLoad) *Traffic { return &Traffic{Busiest: list} }
	codectest.Refuses(t, busiest(KeyspaceLoad{0, 1}, KeyspaceLoad{directory.Space - 1, most}),
		busiest(KeyspaceLoad{directory.Space, 1}), busiest(KeyspaceLoad{0, 0}), busiest(KeyspaceLoad{0, most + 1}), busiest(KeyspaceLoad{1, 1}, KeyspaceLoad{1, 1}))
}

func TestInvalidMessagesDoNotDecode(t *testing.T) {
	codectest.RefusesTail(t, &Forward{}, 0, 0, 0, 1, 7) // a delegation of one byte
	codectest.RefusesTail(t, &GetRoute{}, make([]byte, 8)...)
	codectest.Refuses(t, &Export{Size: MaxExport, Offset: MaxExport - 1, Bytes: []byte{1}},
		&Export{Size: MaxExport + 1}, &Export{Size: 1, Offset: 2}, &Export{Size: 1, Offset: 1, Bytes: []byte{1}})
}

func TestInvalidOperationsDoNotDecode(t *testing.T) {
	name := []byte("k")
	codectest.Refuses(t, &Restore{Keyspace: name}, &Restore{}, &Restore{Keyspace: pbft.ClusterKeyspace})
	codectest.Refuses(t, &Stage{Restore: Restore{Keyspace: name, Step: RestoreLoad}}, &Stage{Restore: Restore{Keyspace: name, Step: RestoreLoad + 1}})

	rebuild := func(size int) directory.Proposal {
		return directory.Proposal{Command: &directory.Rebuild{Genesis: make([]byte, size)}}
	}
	codectest.Refuses(t, &Submit{Proposal: rebuild(maxOrderedGenesis)}, &Submit{Proposal: rebuild(maxOrderedGenesis + 1)})
	codectest.RefusesBytes(t, &Submit{Proposal: rebuild(1), Quiet: true}, slices.Concat(codec.Encode(&Submit{Proposal: rebuild(1)}), []byte{0}))

	enable := func(c directory.Command) *Enable { return &Enable{Proposal: directory.Proposal{Command: c}} }
	var upgrade directory.Upgrade
	codectest.Refuses(t, enable(&upgrade), enable(&directory.Rebuild{}), enable(&directory.MachineUpgrade{Upgrade: upgrade}))
}
