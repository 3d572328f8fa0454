package local

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/internal/test/exectest"
	"github.com/tagma-db/tagma/kv"
)

var left, right = []byte("left"), []byte("right")

// governed is a group with its Policy.
type governed struct {
	*exectest.Group
	*Policy
}

func govern(g *exectest.Group) *governed {
	p := New(g.Executor)
	g.Executed = func(o *pbft.Ordered, out *exec.Outcome) { p.Executed(o, &out.Report) }
	return &governed{g, p}
}

// due is NextSlot without the slots for sessions and checkpoints.
func (x *governed) due() int64 { return x.Due(x.backoff.until) }

// wideParts returns a request of empty parts, each of which names many keyspaces that do not exist.
func (x *governed) wideParts(keyspace []byte, count int) *message.Request {
	var ops [][]byte
	for i := range count {
		m := twophase.Manifest{Client: x.Client.Public(), Deadline: x.Wall + twophase.Window,
			Parts: []twophase.Member{{Keyspace: string(keyspace), Digest: sha256.Sum256(kv.Txn{}.Encode())}}}
		for len(m.Parts) < twophase.NarrowParts {
			m.Parts = append(m.Parts, twophase.Member{Keyspace: fmt.Sprint(x.State.Seq, i, len(m.Parts))})
		}
		ops = append(ops, kv.Prepare{Manifest: m.Encode()}.Encode())
	}
	return x.Next(keyspace, 2, ops...)
}

func TestNodeLearnsOfAKeyWithTooManySessions(t *testing.T) {
	x := govern(exectest.New(t, teller{}))
	x.Sessions.Bytes = 16 * recordBytes
	most := byte(x.Sessions.MaxRecords())
	for session := range most {
		x.Ask(x.Request(session, 1, "get"))
	}
	charged, reached := 0, map[control.Limit]int{}
	x.OnWork(func(_ auth.PublicKey, units int) { charged += units })
	x.OnLimit(func(l control.Limit, _ auth.PublicKey) { reached[l]++ })
	if x.Ask(x.Request(most, 1, "get")); charged == 0 || reached[control.LimitSessions] != 1 {
		t.Errorf("the search for an idle session costs %d, and the limits are %v", charged, reached)
	}
}
