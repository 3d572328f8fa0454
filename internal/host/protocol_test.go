package host

import (
	"bytes"
	"encoding/binary"
	"strconv"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/machine"
)

// versionEcho answers every operation with the version under which it executes.
type versionEcho struct{}

func (versionEcho) Execute(_ machine.Rows, call machine.Call) []byte {
	return []byte(strconv.Itoa(call.Protocol))
}

// upgradable returns a group of one whose client is its operator, and a valid Enable.
func upgradable(t *testing.T) (*lone, []byte) {
	l := newLoneAt(t, protocol.Oldest)
	operators := []auth.PublicKey{l.client.Public()}
	l.host.exec.Machine, l.host.exec.Membership.Operators = versionEcho{}, operators
	g := protocol.Group{Cluster: l.cfg.Cluster, ID: l.cfg.Group, Epoch: l.cfg.Epoch, Members: l.cfg.Members, Operators: operators}
	u := protocol.Upgrade{Version: 2}
	return l, protocol.Enable(g.Order(u, l.client), [][]byte{g.Consent(u, l.replica)})
}

func clusterRequest(l *lone, ops ...[]byte) *wire.Frame {
	q := message.Request{Keyspace: pbft.ClusterKeyspace, Number: 1}
	binary.BigEndian.PutUint64(q.Session[:], uint64(l.wall))
	return message.NewRequest(l.cfg, l.client, q, ops).Frame()
}

func TestEnableAppliesFromTheNextSlot(t *testing.T) {
	l, enable := upgradable(t)
	sameSlot := l.request(1, 1, 0, "x")
	l.round(clusterRequest(l, enable), sameSlot)
	if len(l.replies) != 2 || l.replies[0].Seq != l.replies[1].Seq {
		t.Fatalf("want two replies from one slot, got %+v", l.replies)
	}
	l.done(sameSlot, "1")
	l.done(l.request(1, 2, 0, "x"), "2")
}

// A released replica treats every cluster operation as a membership change.
func TestInvalidEnableIsRefusedAsTheReleaseRefusesIt(t *testing.T) {
	l, enable := upgradable(t)
	enable[len(enable)-1] ^= 1
	_, refusal := placement.Open(l.cfg.Cluster, enable, auth.Ed25519{})
	l.done(clusterRequest(l, enable), string(placement.Result(refusal)))
	l.done(l.request(1, 1, 0, "x"), "1")
}

func TestEnableIsRefusedOnceTheEpochEnds(t *testing.T) {
	l, enable := upgradable(t)
	_, members := l.host.Epoch()
	next := members.Replace(0, placement.Node{Key: l.replica.Public(), Zone: "east"})
	reply := l.ask(clusterRequest(l, placement.Sign(l.cfg.Cluster, next, l.client, nil), enable))
	results, err := message.DecodeResults(reply.Result, 2)
	if err != nil || !bytes.Equal(results[0], placement.Result(nil)) || l.host.Protocol() != 1 {
		t.Fatalf("results %q, %v; version %d", results, err, l.host.Protocol())
	}
}
