package kv_test

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func TestOperationsAreMalformedBeforeTheirVersion(t *testing.T) {
	key := kv.Key([]byte("k"))
	added := [protocol.Newest + 1][]kv.Op{
		protocol.V2: {kv.KeyChanges{Keys: key}, kv.LeaseKeys{}, kv.GetLimits{}, kv.Sweep{}, kv.ShareLogin{}, kv.TokenLogin{}},
		protocol.V3: append(partOps(), kv.Drop{}, kv.Skip{Revision: 5}, kv.InShard{Op: kv.Put{Key: key.Key}}, kv.InitShard{}, kv.GetShard{}),
		protocol.V4: append(tableLeaseOps(), lightReads(key.Key)...),
		protocol.V5: {kv.LoginChallenge{}, kv.SingleUseLogin{}},
		protocol.V8: {kv.GetHistory{}, kv.ChangeLog{Keys: key, From: kv.Position{Revision: 1}}, kv.SetRetention{}, kv.GetRetention{}, kv.Txn{Compares: []kv.Compare{kv.UnchangedSince(key.Key, 1)}}},
	}
	for _, named := range goldenOps {
		added[protocol.Oldest] = append(added[protocol.Oldest], named.op)
	}
	added[protocol.V4] = append(added[protocol.V4], kv.Range{Interval: key, NoCount: true}, kv.Txn{Else: []kv.Op{kv.Range{Interval: key, NoCount: true}}})
	added[protocol.V9] = append(added[protocol.V9], writerOps()...)
	added[protocol.V9] = append(added[protocol.V9], kv.SingleUseLogin{Hash: hashNumber(1), Previous: hashNumber(2)}, renewal)
	var m kv.Machine
	var listed [256]bool
	for since, ops := range added {
		for _, op := range ops {
			raw := op.Encode()
			listed[raw[0]] = true
			if _, err := kv.DecodeOp(raw); err != nil {
				t.Errorf("the sample of %T does not decode: %v", op, err)
			}
			if got := m.FirstProtocol(raw); got != since && (since != protocol.V2 || got > since) { // version 1 has no quota
				t.Errorf("%T declares version %d, want %d", op, got, since)
			}
			for version := protocol.Oldest; version < since; version++ {
				r, err := kv.DecodeResult(m.Execute(&memRows{}, machine.Call{Protocol: version, Op: raw}))
				if err != nil || r.Code != kv.CodeMalformed {
					t.Errorf("%T of version %d gives %v, %v under version %d", op, since, r.Code, err, version)
				}
			}
		}
	}
	for code := range listed {
		for size := 0; size < 256 && !listed[code]; size++ {
			if _, err := kv.DecodeOp(slices.Concat([]byte{byte(code)}, make([]byte, size))); err != kv.CodeMalformed {
				t.Fatalf("add the operation with code %d to this test", code)
			}
		}
	}
}
