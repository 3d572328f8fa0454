package fingerprint

import (
	"encoding/hex"
	"testing"

	"github.com/tagma-db/tagma/internal/protocol"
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
