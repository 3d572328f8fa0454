package fingerprint

import (
	"encoding/hex"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func TestVersion1IsTheReleasedOne(t *testing.T) {
	got := Of(1)
	if hex.EncodeToString(got[:]) != protocol.Fingerprint1 {
		t.Fatalf("the fingerprint of version 1 is %x; a change to replicated results belongs to the newest version", got[:])
	}
}

func TestFingerprintsAreRepeatableAndDistinct(t *testing.T) {
	for version := protocol.Oldest + 1; version <= protocol.Newest; version++ {
		if got := compute(version); got != Of(version) || got == Of(version-1) {
			t.Errorf("version %d: computed %v and %v; the previous version has %v", version, got, Of(version), Of(version-1))
		}
	}
}

func TestCommandsTakeEffect(t *testing.T) {
	r := start(protocol.Newest)
	defer r.host.Close()
	for _, ops := range workload() {
		r.order(keyspace, ops...)
	}
	r.govern()
	if s := r.host.Plane().State().Status; s.Policy != 10 || s.Task != 1 || s.Phase != directory.Sealed {
		t.Errorf("the group's status is %+v", s)
	}
}

func TestTransactionsTakeEffect(t *testing.T) {
	r := start(protocol.V3)
	defer r.host.Close()
	r.transact()
	plane := r.host.Plane()
	if counts := plane.Transactions(); counts.Commits != 1 || counts.Conflicts != 1 || counts.Waits != 1 || plane.NextOpenLedger("") == nil {
		t.Errorf("the ledgers have counted %+v", counts)
	}
}
