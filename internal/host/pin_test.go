package host

import (
	"crypto/sha256"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// pinned returns a group of one whose first checkpoint is outdated, and is being fetched.
func pinned(t *testing.T) (l *lone, first message.Seq) {
	l = newLone(t)
	l.journal = 32 << 10 // for segments of 1 KiB
	l.cfg.Params.Interval, l.cfg.Params.Log, l.cfg.Params.Window = 1, 2, 1
	l.open(true)
	l.done(l.request(1, 1, 0, "a"), "a")
	first = l.host.state.checkpoints.stable
	l.host.serving.queueFetch(fetch{from: 0, in: l.cfg, StateFetch: &message.StateFetch{Seq: first, Part: message.StateHead}})
	l.done(l.request(1, 2, 0, "b"), "ab")
	if l.round(); first == l.host.state.checkpoints.stable || !l.host.Holds(first) {
		t.Fatalf("checkpoint %d is not kept for its fetch after checkpoint %d", first, l.host.state.checkpoints.stable)
	}
	return l, first
}

func TestPinsEndOnAFullDisk(t *testing.T) {
	l, first := pinned(t)
	l.host.DiskFull(true)
	if l.round(); l.host.Holds(first) || !l.host.Holds(l.host.state.checkpoints.stable) {
		t.Fatalf("a full disk holds %d checkpoints, want only the stable one", len(l.host.state.checkpoints.points))
	}
}

// A replica that rejects writes may never save again, so the release itself must free the space.
func TestFullDiskFreesTheTreesOfAPin(t *testing.T) {
	l, first := pinned(t)
	for i := range uint64(100) { // until only the pinned checkpoint needs the first segment
		l.ask(l.request(1, i+3, i+2, "c"))
	}
	treeBytes := func() (size int) {
		l.rows.Scan([]byte{9}, []byte{10}, func(_, node []byte) bool {
			size += len(node)
			return true
		})
		return size
	}
	if l.round(); !l.host.Holds(first) {
		t.Fatal("the pin ended before the disk was full")
	}
	held := treeBytes()
	l.host.DiskFull(true)
	if l.round(); treeBytes() >= held {
		t.Errorf("the trees take %d bytes after the release, and took %d before", treeBytes(), held)
	}
}

// An idle group has no new checkpoint that would end a pin.
func TestPinDoesNotBlockDefragmentation(t *testing.T) {
	for name, fetching := range map[string]bool{"abandoned": false, "renewed for ever": true} {
		l, first := pinned(t)
		l.host.defrag.request(sha256.Sum256([]byte("space")))
		for end := l.now + keptAtAll + askedFor; l.host.defrag.busy(); l.now += askedFor / 10 {
			if l.now > end {
				t.Fatalf("%s: the defragmentation still waits after %d ticks", name, l.now)
			}
			if l.round(); fetching {
				l.host.serving.queueFetch(fetch{from: 0, in: l.cfg, StateFetch: &message.StateFetch{Seq: first, Part: message.StateHead}})
			}
		}
	}
}

func TestPinLastsWithTheSizeOfTheStore(t *testing.T) {
	const second, minute, hour = 100, 6000, 360_000
	for _, c := range []struct {
		retainable   int64
		age, silence message.Ticks
		kept         bool
	}{
		{0, 4 * minute, 4 * second, true}, {0, 6 * minute, 0, false}, {0, minute, 6 * second, false},
		{1 << 30, 35 * minute, minute, true}, {1 << 30, 45 * minute, 0, false}, {1 << 30, 3 * minute, 2 * minute, false},
		{1 << 40, 500 * hour, 4 * minute, true}, {1 << 40, 600 * hour, 0, false}, {1 << 40, hour, 6 * minute, false},
	} {
		l, first := pinned(t)
		k := &l.host.state.checkpoints
		k.retainable = func() int64 { return c.retainable }
		k.pin(k.at(uint64(first)), 0, l.now+c.age-c.silence)
		if k.retire(l.now + c.age); l.host.Holds(first) != c.kept {
			t.Errorf("%+v: the checkpoint is kept: %t", c, !c.kept)
		}
	}
}

// A small group may wait for hours while a backup copies larger ones.
func TestBackupKeepsItsPinWhileItAsksAndTheDiskHasRoom(t *testing.T) {
	const second, day = 100, 8_640_000
	for _, c := range []struct {
		retainable int64
		silence    message.Ticks
		kept       bool
	}{{1 << 20, second, true}, {1 << 20, 6 * second, false}, {0, second, false}} {
		l, first := pinned(t)
		k := &l.host.state.checkpoints
		k.retainable = func() int64 { return c.retainable }
		k.pin(k.at(uint64(first)), backupSeat, l.now+day-c.silence)
		k.pin(k.at(uint64(first)), 0, l.now+day) // a replica does not inherit that pin
		if k.retire(l.now + day); l.host.Holds(first) != c.kept {
			t.Errorf("%+v: the checkpoint is kept: %t", c, !c.kept)
		}
	}
}

func TestSecondBackupLeavesTheFirstItsPin(t *testing.T) {
	for seat, want := range map[int][3]bool{0: {2: true}, learnerSeat: {2: true}, backupSeat: {true, false, true}} {
		k := checkpointer{points: []*checkpoint{{}, {}, {}}}
		for now, i := range []int{0, 1, 0, 2} {
			k.pin(k.points[1], 1, message.Ticks(2*now)) // another replica's questions do not count
			k.pin(k.points[i], seat, message.Ticks(2*now+1))
		}
		for i, c := range k.points {
			if c.by.Has(seat) != want[i] {
				t.Errorf("seat %d pins checkpoint %d: %t", seat, i, !want[i])
			}
		}
	}
}
