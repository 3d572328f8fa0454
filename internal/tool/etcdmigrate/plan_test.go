package etcdmigrate

import (
	"bytes"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestLimitsMatchTheStore checks that the planner and package kv start refusing at the same point.
func TestLimitsMatchTheStore(t *testing.T) {
	rows, p := storage.NewMemRows(), newPlanner(kv.LimitsAt(protocol.Newest, machine.Limits{}))
	execute := func(op kv.Op) kv.Code {
		r, err := kv.DecodeResult(kv.Machine{}.Execute(rows, machine.Call{Protocol: protocol.Newest, Op: op.Encode()}))
		check(t, err)
		return r.Code
	}
	revision := int64(2)
	put := func(key, value []byte) (accepted bool) {
		events := []kv.Event{{KV: kv.KV{Key: key, Value: value, Create: revision, Mod: revision, Version: 1}}}
		_, err := p.next(events, nil)
		code := execute(kv.As{User: strings.Repeat("u", kv.MaxName), Salt: [16]byte{1}, Op: kv.Replay{Events: events, Revision: revision}})
		if (err == nil) != (code == kv.CodeOK) {
			t.Fatalf("revision %d: the planner says %v, the store %v", revision, err, code)
		}
		revision++
		return err == nil
	}
	if !put([]byte("z"), make([]byte, maxReplayBytes(p.limits)-eventOverhead-1)) || !put(bytes.Repeat([]byte("z"), kv.MaxKey), nil) || put(make([]byte, kv.MaxKey+1), nil) {
		t.Error("wrong limits for keys and values")
	}
	if execute(kv.Replay{Revision: maxRevision + 1}) == kv.CodeOK || execute(kv.Replay{Revision: maxRevision}) != kv.CodeOK {
		t.Error("wrong limit for revisions")
	}
}
