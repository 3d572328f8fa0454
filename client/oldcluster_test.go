package client

import (
	"errors"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
)

// foundedOld returns a group with a genesis of version 2, whose members claim some versions. 0 is an answer without one.
func foundedOld(t *testing.T, active [4]int) *scriptedGroup {
	g := newScriptedGroup(t)
	g.turn.Lock()
	defer g.turn.Unlock()
	g.genesis.Protocol = protocol.V2
	first, err := files.FirstDirectory(g.genesis, nil)
	g.must(err)
	g.epoch = first.Epoch
	g.query = func(seat int, op []byte) []byte {
		if string(op) != protocol.Query {
			t.Errorf("member %d is asked for more than its version", seat)
		}
		return protocol.Status{Active: active[seat], Fingerprints: make([]wire.Digest, protocol.Newest)}.Encode()
	}
	return g
}

func TestOldClusterIsRefusedBeforeAnythingIsSent(t *testing.T) {
	t.Parallel()
	const old = protocol.OldestServed - 1
	g, ctx, put := foundedOld(t, [4]int{old, old, old, protocol.OldestServed}), t.Context(), kv.Put{Key: []byte("k")}
	g.order = func(int, []byte) (message.ReplyStatus, []byte) {
		t.Error("a request was sent")
		return message.Done, nil
	}
	c := g.connect(clientKey, "k")
	_, _, putting := c.Put(ctx, put)
	_, _, getting := c.Get(ctx, put.Key)
	_, creating := c.CreateTable(ctx, "t", TableOptions{})
	watching := c.Follow(ctx, 1, false, func([]Revision, int64) error { return nil })
	upgrading := g.connect(clientKey, string(pbft.ClusterKeyspace)).ControlPlane().Enable(ctx, newestUpgrade())
	for name, err := range map[string]error{"put": putting, "get": getting, "table": creating, "watch": watching, "upgrade": upgrading} {
		if !errors.Is(err, errors.ErrUnsupported) || Unknown(err) {
			t.Errorf("%s: got %v, want a definite refusal", name, err)
		}
		for _, text := range []string{"runs protocol version 7", "v0.8's `tagma upgrade --yes`", "`tagma migrate`"} {
			expectError(t, name, err, text)
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.calls > 0 {
		t.Errorf("the members have answered %d reads", g.calls)
	}
}

func TestUpgradedClusterIsServedDespiteItsGenesis(t *testing.T) {
	t.Parallel()
	const now, old = protocol.OldestServed, protocol.V2
	for name, active := range map[string][4]int{
		"all upgraded":          {now, now, now, now},
		"a liar and a newcomer": {old, old, now, now},
		"no agreement":          {old, old, now, 0},
	} {
		if _, _, err := foundedOld(t, active).connect(clientKey, "k").Get(t.Context(), []byte("k")); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
