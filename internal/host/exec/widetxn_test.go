package exec

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// widePuts returns the keyspaces and the part of a transaction that puts the same key in all of them.
func (x *table) widePuts(width, nameBytes int) (keyspaces [][]byte, part kv.Prepare) {
	part.Part = puts("k", fmt.Sprint(x.state.Seq))
	m := twophase.Manifest{Client: x.client.Public(), Deadline: x.wall + twophase.Window}
	for i := range width {
		keyspaces = append(keyspaces, fmt.Appendf(nil, "%0*d", nameBytes, i))
		m.Parts = append(m.Parts, twophase.Member{Keyspace: string(keyspaces[i]), Digest: sha256.Sum256(part.Part.Encode())})
	}
	part.Manifest = m.Encode()
	return keyspaces, part
}

func TestWideTransactionsAreMalformedBeforeProtocol7(t *testing.T) {
	x := &table{solo: newSoloAt(t, kv.Machine{}, protocol.V6), numbers: map[string]uint64{}}
	for _, nameBytes := range []int{2, message.MaxKeyspace} {
		keyspaces, part := x.widePuts(twophase.NarrowParts+1, nameBytes)
		x.expect(kv.CodeMalformed, keyspaces[0], part)
		x.expect(kv.CodeMalformed, keyspaces[0], kv.Cancel{Manifest: part.Manifest})
		// Version 6 decodes a short manifest's operation, and so may refuse it for a quota or a restore first.
		if decodes := known(kv.Machine{}, protocol.V6, part.Encode()); decodes != (nameBytes == 2) {
			t.Errorf("with names of %d bytes, version 6 knows the part: %t", nameBytes, decodes)
		}
		keyspaces, part = x.widePuts(twophase.NarrowParts, nameBytes)
		x.expect(kv.CodeOK, keyspaces[0], part)
	}
}

func TestWidestPartsOfAKeyAreBounded(t *testing.T) {
	x, links := newTable(t, 0, 0), 0
	x.batch(x.partsOfWidth(twophase.MaxParts, left, 40))
	for p := range x.Ledger(left).Pending {
		links += len(p.Notices)
	}
	if links > twophase.MaxLinks || links <= twophase.MaxLinks-twophase.MaxParts {
		t.Errorf("I7: the members repeat %d notices for one key; want just under %d", links, twophase.MaxLinks)
	}
}

// exhaustAllowance abandons parts until the key has the least allowance.
func (x *table) exhaustAllowance() {
	x.batch(x.wideParts(left, twophase.MaxClientPrepared))
	x.wall += 1000
	x.batch(x.wideParts(left, 1)) // its review has them fenced
	if a := x.readAllowance(x.track(), x.client.Public(), x.wall); a.Free() > twophase.MinLinks {
		x.t.Fatalf("setup: %d links are free", a.Free())
	}
	x.wall += 20_000 // whatever was open has lapsed
}

func TestLeastAllowanceHasRoomForOneWideTransaction(t *testing.T) {
	x := newTable(t, 0, 0)
	x.exhaustAllowance()
	keyspaces, part := x.widePuts(twophase.MaxParts, message.MaxKeyspace)
	last, policy := len(keyspaces)-1, Above.Policy(x.Executor)
	for i, keyspace := range keyspaces {
		if i == last {
			_, narrow := x.transaction(right, left, kv.Txn{}, kv.Txn{})
			x.expect(kv.CodeTooManyLocks, right, narrow[0])
			_, second := x.widePuts(twophase.MaxParts, message.MaxKeyspace)
			x.expect(kv.CodeTooManyLocks, keyspaces[0], second)
		}
		q := x.next(keyspace, 2, part.Encode())
		if !policy.AdmitsParts(q, 0, x.wall) {
			t.Fatalf("part %d has to wait", i)
		}
		x.batch(q)
		policy.Executed(&pbft.Ordered{Requests: []*message.Request{q}}, &Report{})
	}
	for _, keyspace := range keyspaces {
		x.requireValue(keyspace, "k", string(part.Part.Then[0].(kv.Put).Value))
	}
}

// Version 6 cannot decode a long manifest, so a keyspace that a restore has closed refuses it like any other operation.
func TestLongManifestEndsNoLocksBeforeProtocol7(t *testing.T) {
	_, part := newTable(t, 0, 0).widePuts(twophase.NarrowParts+1, message.MaxKeyspace)
	for _, op := range []kv.Op{part, kv.Cancel{Manifest: part.Manifest}} {
		for version, want := range map[int]bool{protocol.V6: false, protocol.V7: true} {
			if got := endsLocks(kv.Machine{}, machine.Call{Protocol: version, Op: op.Encode()}); got != want {
				t.Errorf("under version %d, a closed keyspace answers a %T: %t", version, op, got)
			}
		}
	}
}
