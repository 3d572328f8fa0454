package storage

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// syncHookFile calls a function during its next sync.
type syncHookFile struct {
	vfs.File
	hook func()
}

func (f *syncHookFile) SyncData() error {
	f.hook()
	f.hook = func() {}
	return f.File.SyncData()
}

// A record that is appended during a Confirm shares its last sync, so the next Confirm must cover it.
func TestStripeOfAnAppendDuringConfirm(t *testing.T) {
	fsys := NewCrashFS(seeded(1))
	o := repairable(fsys)
	o.SegmentBytes *= 2
	l, _ := mustOpen(t, o, true)
	want := appendTo(l, "vote")
	l.file = &syncHookFile{l.file, func() { want = append(want, appendTo(l, "late vote")...) }}
	must(t, l.Confirm())
	end := l.Size()
	must(t, l.Confirm())
	_, got := mustOpen(t, repairable(fsys.Crash()), false)
	same(t, got, want)
	fsys.damage(t, l.path(segmentName, l.number), func(b []byte) { clear(b[end-tailGuardBytes:]) })
	if _, got, err := openLog(repairable(fsys), false); !errors.Is(err, ErrCorrupt) {
		t.Errorf("a log that has lost the late vote opens with %v and %v", got, err)
	}
}

func TestStripeOfAnAppendDuringCloseIsNotClean(t *testing.T) {
	fsys := NewCrashFS(seeded(1))
	l, _ := mustOpen(t, repairable(fsys), true)
	appendTo(l, "vote")
	l.file = &syncHookFile{l.file, func() { appendTo(l, "late vote") }}
	must(t, l.Close(true))
	if l, _ = mustOpen(t, repairable(fsys), false); l.Closed() {
		t.Error("the stop counts as clean")
	}
}
