package twophase

import "testing"

func TestScanWaitsForTheLocksAtItsArrival(t *testing.T) {
	k, all := newKeyspace(t, "a"), Claim{}
	k.Fair = true
	earlier := manifest(1, "a", "b")
	k.prepare(Accepted, earlier, true, writes("x"))
	newest, rows := k.NewestLock(all)
	if newest != start || rows != 1 {
		t.Errorf("the newest of %d locks was taken at %d", rows, newest)
	}
	k.at(start + 1)
	k.prepare(Accepted, manifest(2, "a", "b"), true, writes("y"))
	if admitted, _ := k.AdmitScan(all, newest); admitted {
		t.Error("the scan passes an earlier lock")
	}
	k.Cancel(earlier, alice)
	if admitted, _ := k.AdmitScan(all, newest); !admitted {
		t.Error("the scan waits for a later lock")
	}
}
