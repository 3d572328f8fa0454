package kv_test

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func TestReachEndsWithItsLease(t *testing.T) {
	const tagReach = 13
	v, header := &versioned{protocol: protocol.Newest}, shard.Header{Table: shard.Table{Home: "k/tables/t/", ID: "abcdefghijkl", Roots: 1}}
	for _, x := range []struct {
		op      kv.Op
		reaches int
	}{{kv.InitShard{Header: header.Encode()}, 0}, {kv.Grant{ID: 1, TTL: 60}, 0}, {kv.Put{Key: []byte("k"), Lease: 1}, 1}, {kv.Revoke{ID: 1}, 0}} {
		call := machine.Call{Keyspace: []byte(header.RootNames()[0]), Op: x.op.Encode(), Time: 1, Protocol: v.protocol}
		if r, err := kv.DecodeResult(kv.Machine{}.Execute(v, call)); err != nil || r.Code != kv.CodeOK {
			t.Fatalf("%T: %v, %v", x.op, r.Code, err)
		}
		if got := len(v.between([]byte{tagReach}, []byte{tagReach + 1})); got != x.reaches {
			t.Errorf("after %T there are %d reaches, want %d", x.op, got, x.reaches)
		}
	}
}
