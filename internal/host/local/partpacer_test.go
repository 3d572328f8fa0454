package local

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/internal/test/exectest"
)

func TestPacerCountsPartsBeforeTheyExecute(t *testing.T) {
	x := govern(exectest.NewTable(t, 0, 0))
	q := x.wideParts(left, twophase.MaxClientPrepared)
	for i, want := range []bool{true, true, false} { // the second is the excess that may pass
		if x.AdmitsParts(q, 0, x.Wall) != want {
			t.Errorf("request %d is admitted: %t", i, !want)
		}
	}
	if !x.AdmitsParts(x.Next(left, 2, exectest.Puts("k", "v").Encode()), 0, x.Wall) || !x.AdmitsParts(q, pendingMillis+1, x.Wall) {
		t.Error("a put has to wait, or requests that were never ordered still count")
	}
	x.SetContention(func(auth.PublicKey) bool { return false })
	if !x.AdmitsParts(q, pendingMillis+1, x.Wall) {
		t.Error("a client that is alone has to wait")
	}
}

// exhaustAllowance abandons parts until the key has the least allowance.
func (x *governed) exhaustAllowance() {
	x.Batch(x.wideParts(left, twophase.MaxClientPrepared))
	x.Wall += 1000
	x.Batch(x.wideParts(left, 1)) // its review has them fenced
	if a := x.Allowance(x.Client.Public(), x.Wall); a.Free() > twophase.MinLinks {
		x.T.Fatalf("setup: %d links are free", a.Free())
	}
	x.Wall += 20_000 // whatever was open has lapsed
}

func TestNarrowPartsArePacedWithoutTheRoomOfWideOnes(t *testing.T) {
	x := govern(exectest.NewTable(t, 0, 0))
	x.exhaustAllowance()
	allowance, admitted := x.Allowance(x.Client.Public(), x.Wall), 0
	for q := x.wideParts(left, 1); x.AdmitsParts(q, 0, x.Wall); {
		admitted++
	}
	if most := allowance.Free()/(twophase.NarrowParts-1) + excessBurst/excessRequest; admitted > most {
		t.Errorf("%d requests were admitted; want at most %d", admitted, most)
	}
}
