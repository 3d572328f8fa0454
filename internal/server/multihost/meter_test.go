package multihost

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

func TestMeterAveragesAndForgetsLoadThatHasEnded(t *testing.T) {
	const floor, perSample = 200 * directory.OpsPerSecond, 5000
	var m meter
	for range busySamples {
		m.add(perSample, map[uint64]int64{7: perSample - 5, 9: 5}, sampleLength, floor)
	}
	if got := m.traffic(); got.Total != 1000*directory.OpsPerSecond || len(got.Busiest) != 2 || got.Busiest[1].Load != directory.OpsPerSecond || m.busy != busySamples {
		t.Errorf("under steady load: %+v, busy for %d samples", got, m.busy)
	}
	for i := range quietSamples {
		if m.total < 500*directory.OpsPerSecond {
			t.Errorf("after %d idle samples the load is %d", i, m.total)
		}
		m.add(0, nil, sampleLength, floor)
	}
	if m.total != 0 || len(m.loads) != 0 {
		t.Errorf("the load has ended, and is still %+v", m.traffic())
	}
}

func TestMeterForgetsABurstAboveSteadyLoad(t *testing.T) {
	const floor, steady = 200 * directory.OpsPerSecond, 1000 * directory.OpsPerSecond
	m := meter{samples: meanSamples, total: steady}
	for _, operations := range slices.Concat(slices.Repeat([]int64{50_000}, 12), slices.Repeat([]int64{5000}, quietSamples)) {
		m.add(operations, nil, sampleLength, floor)
	}
	if m.total != steady {
		t.Errorf("30 s after the burst, the load is %d, want %d", m.total, steady)
	}
}

func TestDescribeDisk(t *testing.T) {
	const gib = 1 << 30
	for _, x := range []struct {
		stored, room   int64
		recorded, want directory.Disk
	}{
		{0, 10 * gib, directory.Disk{}, directory.Disk{Bytes: 10 * gib}},
		{1 * gib, 8*gib + gib/2, directory.Disk{Bytes: 10 * gib}, directory.Disk{Bytes: 10 * gib}},
		{0, 0, directory.Disk{Bytes: 10 * gib}, directory.Disk{Level: directory.Full, Bytes: 1}},
		{87 * gib, 13 * gib, directory.Disk{}, directory.Disk{Level: directory.Tight, Bytes: 96 * gib}},
		{87 * gib, 13 * gib, directory.Disk{Level: directory.Full}, directory.Disk{Level: directory.Full, Bytes: 96 * gib}},
		{70 * gib, 30 * gib, directory.Disk{Level: directory.Full}, directory.Disk{Level: directory.Fair, Bytes: 96 * gib}},
	} {
		if got := describeDisk(diskUse{x.stored, logBytes, x.room}, x.recorded, true, forCopies); got != x.want {
			t.Errorf("%+v: got %+v", x, got)
		}
	}
}

func TestRecordedSizeKeepsCopiesBelowFull(t *testing.T) {
	recorded := directory.Disk{Bytes: 1 << 40}
	for percent := int64(1); percent <= 100; percent++ {
		size := recorded.Bytes * percent / 100
		for _, p := range []precision{forCopies, forShortages} {
			if got := describeDisk(diskUse{room: size}, recorded, true, p); got.Bytes*directory.Tight.Percent() >= size*directory.Full.Percent() {
				t.Errorf("a disk of %d bytes is declared with %d", size, got.Bytes)
			}
		}
	}
}

func TestSizeIsDeclaredOnceItHasLasted(t *testing.T) {
	d, recorded := disks{env: &env{}}, directory.Disk{Bytes: 100}
	for i, x := range []struct {
		disk directory.Disk
		want bool
	}{
		{directory.Disk{Bytes: 200}, false}, {directory.Disk{Bytes: 50}, false}, {directory.Disk{Bytes: 200}, false}, {directory.Disk{Bytes: 210}, true},
		{directory.Disk{Level: directory.Fair, Bytes: 400}, false}, {directory.Disk{Level: directory.Tight, Bytes: 50}, true},
	} {
		if d.clock.now += sizeHold; d.sizeHasLasted(x.disk, recorded) != x.want {
			t.Errorf("step %d: the answer for %+v is %t", i, x.disk, !x.want)
		}
	}
}

func TestCopiesStopBeforeWritesDo(t *testing.T) {
	for room, takes := range map[int64]bool{11 << 30: true, 9 << 30: false} {
		d := disks{env: &env{dir: &directory.Copy{Snapshot: &directory.Snapshot{Head: &directory.Head{}, Policy: &directory.Policy{}}}}}
		d.o.Room = func() (int64, bool) { return room, true }
		if d.declareDisk(90 << 30); d.takesCopies() != takes {
			t.Errorf("with 90 GiB stored and room for %d bytes, a node takes copies: %t", room, !takes)
		}
	}
}
