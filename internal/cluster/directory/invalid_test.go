package directory

import (
	"crypto/ed25519"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/codectest"
	"github.com/tagma-db/tagma/machine"
)

func TestInvalidReportsDoNotDecode(t *testing.T) {
	codectest.Refuses(t, &damageReports{{Files: maxDamagedFiles, time: 1}},
		&damageReports{{time: 1}}, &damageReports{{Files: maxDamagedFiles + 1, time: 1}}, &damageReports{{Files: 1}})
	codectest.Refuses(t, &BackupRecord{Time: 1, Groups: MaxNodes},
		&BackupRecord{Groups: 1}, &BackupRecord{Time: 1, Groups: 1, Bytes: -1}, &BackupRecord{Time: 1}, &BackupRecord{Time: 1, Groups: MaxNodes + 1})
	codectest.Refuses(t, &Disk{Bytes: MaxFigure * MaxSeats}, &Disk{Bytes: -1}, &Disk{Bytes: MaxFigure*MaxSeats + 1})
	codectest.Refuses(t, &Usage{Bytes: MaxFigure}, &Usage{Bytes: -1}, &Usage{Load: -1}, &Usage{Bytes: MaxFigure + 1}, &Usage{Load: MaxFigure + 1})
	codectest.Refuses(t, &Shard{Parts: 1}, &Shard{})
	codectest.Refuses(t, &Shortage{Bytes: 1}, &Shortage{Node: -1, Bytes: 1}, &Shortage{})
	codectest.Refuses(t, &QuotaUse{{key: 1, bytes: 1}, {key: 2, bytes: MaxFigure}},
		&QuotaUse{}, &QuotaUse{{key: 1}}, &QuotaUse{{key: 1, bytes: MaxFigure + 1}}, &QuotaUse{{key: 1, bytes: 1}, {key: 1, bytes: 1}})

	piece := func(lo, hi uint64) *Piece { return &Piece{Range: Range{lo, hi}, Keyspaces: 1} }
	codectest.Refuses(t, piece(0, Space), piece(1, 1), piece(0, Space+1), &Piece{Range: Range{0, 1}})
	codectest.Refuses(t, &LoadReport{Drift: MaxFigure, Pieces: []Piece{*piece(0, 2), *piece(2, 3)}},
		&LoadReport{Drift: -1}, &LoadReport{Drift: MaxFigure + 1}, &LoadReport{Pieces: []Piece{*piece(0, 2), *piece(1, 3)}})
}

func TestInvalidCommandsAndQueriesDoNotDecode(t *testing.T) {
	codectest.Refuses(t, &PutClients{Keys: []NamedKey{{}}}, &PutClients{})
	codectest.Refuses(t, &MoveKeyspace{Keyspace: []byte("k")}, &MoveKeyspace{}, &MoveKeyspace{Keyspace: pbft.ClusterKeyspace})
	codectest.Refuses(t, &Split{{}}, &Split{})
	codectest.Refuses(t, &Ranges{{0, 1}, {2, Space}}, &Ranges{{1, 1}}, &Ranges{{0, Space + 1}}, &Ranges{{0, 1}, {1, 2}})
	codectest.Refuses(t, &EventQuery{Limit: 1}, &EventQuery{})
	codectest.Refuses(t, &EventQuery{Limit: MaxEventsListed}, &EventQuery{Limit: MaxEventsListed + 1})
	codectest.Refuses(t, &EventPage{}, &EventPage{More: true})
	codectest.RefusesTail(t, &Cursor{}, make([]byte, 8)...)
}

func TestInvalidPoliciesDoNotDecode(t *testing.T) {
	for _, setting := range []struct {
		least, most int64
		tail        func(int64) policyTail
	}{
		{minFloorBytes, maxFloorBytes, func(n int64) policyTail { return policyTail{BalanceFloor: n} }},
		{minCopyRate, maxCopyRate, func(n int64) policyTail { return policyTail{CopyRate: n} }},
		{minShardBytes, maxShardBytes, func(n int64) policyTail { return policyTail{shardSettings: shardSettings{shardBytes: n}} }},
		{minHistory, maxHistory, func(n int64) policyTail { return policyTail{shardSettings: shardSettings{history: n}} }},
	} {
		with := func(n int64) *policyTail {
			tail := setting.tail(n)
			tail.Protocol = protocol.Newest
			return &tail
		}
		codectest.Refuses(t, with(setting.least), with(setting.least-1))
		codectest.Refuses(t, with(setting.most), with(setting.most+1))
	}
	codectest.Refuses(t, &policyTail{Protocol: 3}, &policyTail{Protocol: 2})
	codectest.Refuses(t, &Quota{Bytes: maxQuotaBytes}, &Quota{Bytes: -1}, &Quota{Bytes: maxQuotaBytes + 1})
}

func TestInvalidLoginPoliciesDoNotDecode(t *testing.T) {
	logins := func(ttl, generation int64) *PolicyExtension {
		return &PolicyExtension{Logins: machine.LoginPolicy{TTLMillis: ttl, Generation: generation}}
	}
	codectest.Refuses(t, logins(minLoginTTL, 1), logins(minLoginTTL-1, 1), logins(0, -1), &PolicyExtension{})
	codectest.Refuses(t, logins(maxLoginTTL, 1), logins(maxLoginTTL+1, 1))
	codectest.RefusesTail(t, logins(0, 1), 0)

	singleUse := func(version int) *Policy {
		p := &Policy{policyTail: policyTail{Protocol: version}, PolicyExtension: *logins(0, 1)}
		p.Logins.SingleUseOnly = true
		return p
	}
	for version := 3; !protocol.Has(version, protocol.SingleUseLogins); version++ {
		if protocol.Has(version, protocol.SharedQuotas) {
			codectest.Refuses(t, singleUse(protocol.Newest), singleUse(version))
		}
	}
}

func TestInvalidProofsDoNotDecode(t *testing.T) {
	junk := []byte{0, 0, 0, 1, 7} // a field of one byte
	start := codec.Encode(&EpochStart{})
	codectest.RefusesBytes(t, &EpochStart{}, slices.Concat(junk, start[4:]))
	codectest.RefusesBytes(t, &Closings{}, slices.Concat(make([]byte, 8), []byte{0, 0, 0, 1}, junk))
	codectest.Refuses(t, &EpochStart{Closing: Closings{List: []*message.Closing{{}}}}, &EpochStart{Closing: Closings{List: []*message.Closing{{}, {}}}})
	key := auth.NewSigner(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))).Public()
	members := &placement.Configuration{Epoch: 1, Nodes: []placement.Node{{Key: key}}}
	codectest.Refuses(t, &Origin{Members: members}, &Origin{})

	proof := func(charge message.Charge, culprit int) *LieProof {
		frames := []*wire.Frame{wire.Encode(wire.Header{Kind: 1}, nil)}
		return &LieProof{Evidence: &message.Evidence{Charge: charge, Culprit: culprit, Frames: frames}, Members: make([]auth.PublicKey, 4)}
	}
	codectest.Refuses(t, proof(message.ChargeBatch, 3), &LieProof{}, proof(message.ChargeJunk, 3), proof(message.ChargeBatch, 4))
}
