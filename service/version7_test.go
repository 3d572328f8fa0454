package service

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

const hour = 3600 * 1000

// versionedRows tell the protocol version to the methods that get no call.
type versionedRows struct {
	machine.Rows
	version int
}

func (r versionedRows) Protocol() int { return r.version }

// restoringRows are those of RestoreRow.
type restoringRows struct {
	versionedRows
	time int64
}

func (r restoringRows) RestoreTime() int64 { return r.time }

// keyspaceAt returns a keyspace whose lease clock has a lag.
func keyspaceAt(t *testing.T, version int, lag int64) *keyspace {
	k := newKeyspace(t)
	k.rows, k.call.Protocol, k.call.Time, k.call.LeaseLag = versionedRows{k.rows, version}, version, 1_800_000_000_000, lag
	return k
}

func (k *keyspace) restoredTo(lag int64) *keyspace {
	to := keyspaceAt(k.T, protocol.Newest, lag)
	k.rows.Scan(nil, nil, func(key, value []byte) bool {
		to.s.RestoreRow(restoringRows{versionedRows{to.rows, protocol.Newest}, to.call.Time}, bytes.Clone(key), bytes.Clone(value))
		return true
	})
	to.s.FinishRestore(to.rows, to.call)
	return to
}

func TestRestoredTimersKeepTheirTimes(t *testing.T) {
	lags := []int64{0, 6 * hour, -720 * hour}
	for _, version := range []int{protocol.V6, protocol.Newest} {
		for i := range 27 {
			first, second, third := lags[i%3], lags[i/3%3], lags[i/9]
			k := keyspaceAt(t, version, first)
			k.do(func(tx *Tx) {
				alarms.Set(tx, "saved twice", 24*time.Hour)
				alarms.Set(tx, "cancelled", time.Hour)
			})
			k = k.restoredTo(second)
			k.do(func(tx *Tx) { alarms.Set(tx, "saved once", 12*time.Hour) })
			k = k.restoredTo(third)
			k.do(func(tx *Tx) {
				alarms.Set(tx, "new", 2*time.Hour)
				alarms.Cancel(tx, "cancelled")
			})
			start, want := k.call.Time, map[string]int64{"new": 2, "saved once": 12, "saved twice": 24, "set by a timer": 5}
			k.alarm = func(tx *Tx, key string) error {
				if hours := (k.call.Time - start) / hour; hours != want[key] || tx.Now().UnixMilli() != k.call.Time {
					t.Errorf("with the lags %v, %q fires after %d hours, and sees %v", []int64{first, second, third}, key, hours, tx.Now())
				}
				if delete(want, key); key == "new" {
					alarms.Set(tx, "set by a timer", 3*time.Hour)
				}
				return nil
			}
			for range 24 {
				k.pass(hour)
			}
			if len(want) > 0 || k.count(rowDue)+k.count(rowTimer) > 0 {
				t.Errorf("with the lags %v, these have not fired: %v", []int64{first, second, third}, want)
			}
		}
	}
}

func TestRestoredTimerWaitsAtMostItsDelay(t *testing.T) {
	for set, want := range map[int64]int64{-10: 14, 0: 24, 720: 24} { // hours from the restore
		k, fired := keyspaceAt(t, protocol.Newest, 0), false
		k.call.Time += set * hour
		k.do(func(tx *Tx) { alarms.Set(tx, "saved", 24*time.Hour) })
		k = k.restoredTo(hour).restoredTo(-hour)
		k.alarm = func(*Tx, string) error { fired = true; return nil }
		k.pass(want*hour - 1)
		early := fired
		if k.pass(1); early || !fired {
			t.Errorf("a timer that was set at hour %d does not fire at hour %d; it is early: %t", set, want, early)
		}
	}
}

func TestRequestThatWouldTakeMuchMemoryIsRefusedUnread(t *testing.T) {
	type page struct{ Bytes [4096]byte }
	k, store := keyspaceAt(t, protocol.Newest, 0), NewMethod[[]page, int]("store")
	store.Handle(k.s, func(_ *Tx, pages []page) (int, error) { return len(pages), nil })
	request := func(count int) []byte {
		op := store.Encode(nil)
		return append(append(op[:len(op)-1], 0x99, byte(count>>8), byte(count)), bytes.Repeat([]byte{0xa0}, count)...)
	}
	if got, err := store.Decode(k.execute(request(300))); got != 300 || err != nil {
		t.Errorf("300 pages give %d, %v", got, err)
	}
	many := request(0xffff)
	allocations := testing.AllocsPerRun(1, func() {
		if _, err := store.Decode(k.execute(many)); !errors.Is(err, ErrTooLarge) {
			t.Errorf("65,535 pages give %v", err)
		}
	})
	if allocations > 100 {
		t.Errorf("the refusal takes %v allocations", allocations)
	}
	k.call.Protocol = protocol.V6
	if got, err := store.Decode(k.execute(request(4097))); got != 4097 || err != nil {
		t.Errorf("under version 6, 4,097 pages give %d, %v", got, err)
	}
}

func TestFreeSpaceDropsTheOldestEventsFirst(t *testing.T) {
	k := keyspaceAt(t, protocol.Newest, 0)
	news.Allow(k.s, Anyone)
	for range 300 {
		k.do(func(tx *Tx) { news.Emit(tx, "event") })
	}
	k.s.FreeSpace(k.rows)
	if oldest, ok := eventLog.Oldest(k.rows); !ok || oldest.Position != 257 {
		t.Errorf("the oldest event is %+v, %t", oldest, ok)
	}
}

func TestRestoredTimerKeepsItsRetryDelay(t *testing.T) {
	captureLog(t)
	k, fired := keyspaceAt(t, protocol.Newest, 0), 0
	fail := func(*Tx, string) error { fired++; return errNo }
	k.do(func(tx *Tx) { alarms.Set(tx, "failing", 0) })
	k.alarm = fail
	for _, millis := range []int64{1, 1000, 2000} {
		k.pass(millis)
	}
	k = k.restoredTo(hour)
	k.alarm = fail
	k.pass(4000)
	if k.pass(7999); fired != 4 {
		t.Errorf("the timer has fired %d times before its delay of 8 s has passed, want 4", fired)
	}
	if k.pass(1); fired != 5 {
		t.Errorf("the timer has fired %d times after that delay, want 5", fired)
	}
}

func TestVersion6RestoresTimersAsTheyAre(t *testing.T) {
	from, to := keyspaceAt(t, protocol.V6, 6*hour), keyspaceAt(t, protocol.V6, hour)
	from.do(func(tx *Tx) { alarms.Set(tx, "saved", 24*time.Hour) })
	from.rows.Scan(nil, nil, func(key, value []byte) bool {
		to.s.RestoreRow(to.rows, bytes.Clone(key), bytes.Clone(value))
		return true
	})
	to.s.FinishRestore(to.rows, to.call)
	from.rows.Delete([]byte{rowEvents}) // the head of the log, whose version has jumped
	to.rows.Delete([]byte{rowEvents})
	if got, want := to.dump(), from.dump(); got != want {
		t.Errorf("the restored rows are\n%swant\n%s", got, want)
	}
}

func TestDecodedSizeIsChargedFromVersion7(t *testing.T) {
	type page struct{ Bytes [4096]byte }
	const pages = 100
	for version, want := range map[int]int{protocol.V6: pages, protocol.V7: pages + pages*4096/256} {
		k, store := keyspaceAt(t, version, 0), NewMethod[[]page, int]("store")
		rows := &payingRows{Rows: k.rows}
		k.rows = rows
		store.Handle(k.s, func(*Tx, []page) (int, error) { return 0, nil })
		if _, err := store.Decode(k.execute(store.Encode(make([]page, pages)))); err != nil || rows.paid != want {
			t.Errorf("under version %d the request costs %d, want %d: %v", version, rows.paid, want, err)
		}
	}
}

func TestUpgradeDuringARestoreLetsNoTimerFireEarly(t *testing.T) {
	from := keyspaceAt(t, protocol.V6, 6*hour)
	from.do(func(tx *Tx) {
		alarms.Set(tx, "a", 24*time.Hour)
		alarms.Set(tx, "b", 24*time.Hour)
	})
	for before := range 6 { // rows that are stored under version 6
		to, stored, fired := keyspaceAt(t, protocol.Newest, 6*hour), 0, 0
		from.rows.Scan(nil, nil, func(key, value []byte) bool {
			rows := to.rows
			if stored++; stored <= before {
				rows = versionedRows{rows, protocol.V6}
			}
			to.s.RestoreRow(rows, bytes.Clone(key), bytes.Clone(value))
			return true
		})
		to.s.FinishRestore(to.rows, to.call)
		to.alarm = func(*Tx, string) error { fired++; return nil }
		to.pass(24*hour - 1)
		early := fired
		if to.pass(1); early != 0 || fired != 2 || to.count(rowTimer) != 0 {
			t.Errorf("with %d rows before the upgrade, %d timers fire early and %d in all", before, early, fired)
		}
	}
}
