package service

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
)

// The model walks the keys upwards, and sees every write to a later key.
func TestRangingWhileWriting(t *testing.T) {
	const keys = 400
	k, model, random := newKeyspace(t), map[int]int{}, rand.New(rand.NewPCG(1, 2))
	write := func(tx *Tx) {
		if key := random.IntN(keys) - keys/2; random.IntN(4) == 0 {
			numbers.Delete(tx, key)
			delete(model, key)
		} else {
			model[key] = random.Int()
			numbers.Set(tx, key, model[key])
		}
	}
	modelFrom := func(key int) int {
		for ; key < keys; key++ {
			if _, ok := model[key]; ok {
				break
			}
		}
		return key
	}
	for range 30 {
		k.do(func(tx *Tx) {
			words.Set(tx, "in", "a later collection")
			for range 20 {
				write(tx)
			}
			next := random.IntN(keys) - keys
			for key, value := range numbers.From(tx, next) {
				if next = modelFrom(next); key != next || value != model[key] {
					t.Errorf("got %d: %d, want %d: %d", key, value, next, model[next])
				}
				next++
				write(tx)
			}
			if missed := modelFrom(next); missed != keys {
				t.Errorf("the loop has missed %d", missed)
			}
		})
	}
	if stored := maps.Collect(numbers.All(ViewOf(k.rows))); !maps.Equal(stored, model) || len(model) < 2*maxPageRows {
		t.Errorf("%d entries are stored, and the model has %d", len(stored), len(model))
	}
}

type provenRows struct {
	machine.Rows
	revealed int
}

func (*provenRows) ForReceipt() bool { return false }

func (r *provenRows) Scan(lo, hi []byte, yield func(key, value []byte) bool) {
	r.Rows.Scan(lo, hi, func(key, value []byte) bool { r.revealed++; return yield(key, value) })
}

func TestProofRevealsOnlyWhatTheLoopHasSeen(t *testing.T) {
	k := newKeyspace(t)
	k.do(func(tx *Tx) {
		for i := range 20 {
			numbers.Set(tx, i, i)
		}
	})
	rows := &provenRows{Rows: k.rows}
	for key := range numbers.All(ViewOf(rows)) {
		if key == 4 {
			break
		}
	}
	if rows.revealed != 5 {
		t.Errorf("the proof has %d rows", rows.revealed)
	}
}

func TestQueueIsFirstInFirstOut(t *testing.T) {
	k := newKeyspace(t)
	k.do(func(tx *Tx) { line.Push(tx, 1); line.Push(tx, 2) })
	var seen []int
	k.do(func(tx *Tx) {
		for n := range line.All(tx) {
			if popped, _ := line.Pop(tx); popped == n && n < 4 {
				line.Push(tx, n+2)
			}
			seen = append(seen, n)
		}
		if _, ok := line.Pop(tx); ok || line.Len(tx) != 0 {
			t.Error("the queue is not empty")
		}
	})
	if !slices.Equal(seen, []int{1, 2, 3, 4, 5}) || k.count(rowQueue) != 1 {
		t.Errorf("saw %v, and left\n%s", seen, k.dump())
	}
}

func TestTimersFireInOrder(t *testing.T) {
	k := newKeyspace(t)
	k.call.LeaseLag = 700
	start, fired := time.UnixMilli(k.call.Time), ""
	k.alarm = func(tx *Tx, key string) error {
		fired += fmt.Sprint(key, " at ", tx.Now().Sub(start), "; ")
		alarms.Cancel(tx, "cancelled by "+key)
		return nil
	}
	k.do(func(tx *Tx) {
		for key, seconds := range map[string]time.Duration{"z": 1, "a": 2, "cancelled by a": 2, "moved": 1, "stopped": 1} {
			alarms.Set(tx, key, seconds*time.Second)
		}
	})
	k.do(func(tx *Tx) { alarms.Set(tx, "moved", 5*time.Second); alarms.Cancel(tx, "stopped") })
	k.pass(999)
	k.pass(1001)
	k.call.LeaseLag += 60_000 // a move has paused the keyspace
	k.pass(60_000)
	k.pass(3000)
	if want := "z at 2s; a at 2s; moved at 5s; "; fired != want || k.s.Due(k.rows) != 0 || k.count(rowTimer) != 0 {
		t.Errorf("fired %q, want %q, and left\n%s", fired, want, k.dump())
	}
}

func TestFailingTimersBackOffAndBlockNobody(t *testing.T) {
	log, k := captureLog(t), newKeyspace(t)
	k.alarm = func(tx *Tx, key string) error {
		if count.Add(tx, 1); key == "panics" {
			panic("a bug")
		} else if key == "fails" {
			return errNo
		}
		return nil
	}
	k.do(func(tx *Tx) {
		alarms.Set(tx, "fails", 0)
		alarms.Set(tx, "panics", 0)
		for i := range timersPerStep {
			alarms.Set(tx, fmt.Sprint("works", i), 0)
		}
	})
	if steps := k.pass(1); steps != 2 || count.Get(ViewOf(k.rows)) != timersPerStep || !strings.Contains(log.String(), "handler=alarms cause=no") {
		t.Errorf("%d steps have counted %d, and logged %s", steps, count.Get(ViewOf(k.rows)), log)
	}
	for want, i := int64(1000), 0; i < 300; want, i = min(2*want, 3600_000), i+1 {
		if delay := k.s.Due(k.rows) - k.call.Time; delay != want || k.pass(delay) != 1 {
			t.Fatalf("retry %d follows after %d ms, want %d", i, delay, want)
		}
	}
	k.s = New("test")
	if k.pass(3600_000); k.count(rowTimer)+k.count(rowDue) != 0 {
		t.Errorf("timers without a handler remain:\n%s", k.dump())
	}
}

func TestEventsExpire(t *testing.T) {
	k := newKeyspace(t)
	k.s.KeepEvents(16 * time.Second)
	k.call.LeaseLag = -3600_000 // the nodes' clocks were once an hour ahead
	oldest := func() string { e, _ := eventLog.Oldest(k.rows); return string(e.Value) }
	k.do(func(tx *Tx) {
		for range 300 {
			news.Emit(tx, "1")
		}
	})
	k.pass(10_000)
	k.do(func(tx *Tx) { news.Emit(tx, "2") })
	if k.pass(6999); oldest() != "a1" {
		t.Errorf("the oldest event is %q too early", oldest())
	}
	if k.pass(1); oldest() != "a2" {
		t.Errorf("the oldest event is still %q", oldest())
	}
}

func TestTokensNeverRepeat(t *testing.T) {
	k, last := newKeyspace(t), uint64(0)
	take := func(after string) {
		t.Helper()
		k.do(func(tx *Tx) {
			for range 2 {
				news.Emit(tx, "between")
				token := tx.NewToken()
				if token <= last {
					t.Errorf("after %s, token %d follows %d", after, token, last)
				}
				last = token
			}
			count.Add(tx, 1)
		})
		if version := k.s.Version(k.rows); version != last {
			t.Errorf("after %s, the last token is %d and the position %d", after, last, version)
		}
	}
	backup := storage.NewMemRows()
	copyRows := func(from machine.Rows, to func(key, value []byte)) {
		from.Scan(nil, nil, func(key, value []byte) bool { to(key, value); return true })
	}
	deleteKeyspace := func() {
		key, value := k.s.Tombstone(k.rows)
		k.rows = storage.NewMemRows()
		k.rows.Set(key, value)
	}
	take("the start")
	copyRows(k.rows, backup.Set)
	take("a call")
	k.rows = storage.NewMemRows()
	copyRows(backup, k.rows.Set)
	k.s.Bump(k.rows, machine.Bump{To: 100})
	take("a recovery")
	k.rows, k.call.Floor = storage.NewMemRows(), 200
	take("a recovery that has lost the keyspace")
	deleteKeyspace()
	take("a deletion")
	deleteKeyspace()
	copyRows(backup, func(key, value []byte) { k.s.RestoreRow(k.rows, key, value) })
	k.s.FinishRestore(k.rows, k.call)
	take("a restore")
	if got := count.Get(ViewOf(k.rows)); got != 2 {
		t.Errorf("the counter has jumped to %d", got)
	}
}

// Released services have these operations in their logs, and these rows on their disks.
func TestFormatsAreFrozen(t *testing.T) {
	k := newKeyspace(t)
	k.call.LeaseLag = 5
	k.method = func(tx *Tx) (string, error) { writeEverything(tx); return "done", nil }
	k.query = func(View) (string, error) { return "", errNo }
	id := opID{slot: 1, owner: 2, number: 3, deadline: k.call.Time}
	var got strings.Builder
	for _, op := range [][]byte{
		k.op(opCallOnce, id), k.op(opShrinking, opID{4, 5, 6, k.call.Time}), k.op(opSettle, opID{4, 5, 6, k.call.Time}),
		k.op(opCallOnce, opID{1, 2, 2, 7}), k.op(opCallOnce, opID{1, 2, 4, 7}), k.op(opCallOnce, opID{1, 9, 1, k.call.Time}),
		look.Encode(struct{}{}), NewMethod[int, int]("x").Encode(1), {},
	} {
		fmt.Fprintf(&got, "%x: %x\n", op, k.execute(op))
	}
	fmt.Fprintf(&got, "%s%s\n%s\n", k.dump(), ErrTooLarge, ErrFailed)
	if got.String() != frozen {
		t.Errorf("the formats have changed to\n%s", &got)
	}
}

const frozen = `0300010000000000000002000000000000000300000000000f42400372756ea0: 0064646f6e65
0400040000000000000005000000000000000600000000000f42400372756ea0: 06
0500040000000000000005000000000000000600000000000f4240: 04
0300010000000000000002000000000000000200000000000000070372756ea0: 05
0300010000000000000002000000000000000400000000000000070372756ea0: 0300000000000f423b
0300010000000000000009000000000000000100000000000f42400372756ea0: 02
01046c6f6f6ba0: 016e6f
02017801: 016e6f2073756368206d6574686f64206f7220717565727920696e20746865207365727669636527732063757272656e742076657273696f6e
: 017468652072657175657374206973206d616c666f726d65642c206f72206861732061206669656c64207468617420746865207365727669636527732063757272656e742076657273696f6e206c61636b73
6305636f756e74 0000000000000001
6400000000000f462306616c61726d73610001 000000000000000500
65 0000000000000002000000000000000000000000000000000000000000000000
65010000000000000001 00000000000f423b046e6577736161
6c01000000000000000000000000000000000000000000000000000000000000000001 000000000000000200000000000000030000000000102ca00064646f6e65
6c01000000000000000000000000000000000000000000000000000000000000000004 000000000000000500000000000000060000000000102ca004
6d05776f726473610001 6162
71046c696e65 00000000000000000000000000000001
71046c696e650000000000000000 01
73 0000000000102ca1
7406616c61726d73610001 00000000000f4623
a key, value, event, result or transaction is too large
the handler failed; the nodes' logs have the cause
`

func TestStepsEndAfterAMebibyte(t *testing.T) {
	captureLog(t)
	k, long := newKeyspace(t), strings.Repeat("x", 1<<19)
	for _, outcome := range []error{nil, errNo} {
		k.alarm = func(tx *Tx, key string) error { words.Set(tx, key, long); return outcome }
		k.do(func(tx *Tx) {
			for i := range 6 {
				alarms.Set(tx, fmt.Sprint(i), 0)
			}
		})
		if steps := k.pass(1); steps != 3 {
			t.Errorf("timers that write 3 MiB and return %v take %d steps", outcome, steps)
		}
	}
	k = newKeyspace(t)
	k.method = func(tx *Tx) (string, error) { count.Add(tx, 1); return long[:maxMethodResultBytes-8], nil }
	for slot := range uint16(20) {
		k.expect(statusOK, opCallOnce, opID{slot, 1, 1, k.call.Time})
	}
	if k.pass(laneGraceMillis + 1); k.count(rowLane) != 4 {
		t.Errorf("a step of the sweep leaves %d of 20 long records", k.count(rowLane))
	}
	if !k.s.Tells(k.op(opShrinking, opID{})) {
		t.Error("the copy of a call can fetch a long record, which a full disk must know")
	}
}

func TestExpireFollowsTheVersion(t *testing.T) {
	k, fired := newKeyspace(t), 0
	alarms.Handle(k.s.Since(2), func(tx *Tx, _ string) error { fired = tx.Version(); return nil })
	k.s.Since(2).KeepEvents(time.Second)
	k.do(func(tx *Tx) { alarms.Set(tx, "a", 0); news.Emit(tx, "a") })
	k.rows = rowsAtVersion{k.rows, 2}
	if k.pass(2000); fired != 2 || k.s.Due(k.rows) != 0 {
		t.Errorf("the timer has fired at version %d, and left\n%s", fired, k.dump())
	}
}

func TestOneWriteTakesAPosition(t *testing.T) {
	k := newKeyspace(t)
	if k.do(func(tx *Tx) { count.Add(tx, 1) }); k.s.Version(k.rows) != 1 {
		t.Errorf("the position is %d", k.s.Version(k.rows))
	}
}
