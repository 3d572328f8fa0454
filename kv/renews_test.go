package kv

import "testing"

func TestRenewsFindsEveryKeepAliveAndDecodesLittleElse(t *testing.T) {
	renewal := KeepAlive{ID: 7}
	inTable := TableLease{Route: 3, Op: renewal}
	for _, op := range []Op{renewal, inTable, As{User: "ann", Op: renewal}, InShard{Op: As{User: "ann", Salt: [16]byte{1}, Op: inTable}}} {
		if !(Machine{}).Renews(op.Encode()) {
			t.Errorf("%#v is no renewal", op)
		}
	}
	for _, op := range []Op{Revoke{ID: 7}, Put{Key: []byte("k"), Lease: opKeepAlive}, Grant{ID: opKeepAlive, TTL: 60}} {
		if (Machine{}).Renews(op.Encode()) {
			t.Errorf("%#v is a renewal", op)
		}
	}
	put := InShard{Op: Txn{Then: []Op{Put{Key: []byte("key"), Value: []byte("value")}}}}.Encode()
	if allocations := testing.AllocsPerRun(10, func() { Machine{}.Renews(put) }); allocations > 0 {
		t.Errorf("%g allocations to see that a put is no renewal", allocations)
	}
}
