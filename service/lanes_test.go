package service

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/client"
)

func (k *keyspace) op(kind opKind, id opID) []byte {
	return operation{kind, id, []byte("run"), []byte{0xa0}}.encode()
}

func counting(t *testing.T) *keyspace {
	k := newKeyspace(t)
	k.method = func(tx *Tx) (string, error) { return fmt.Sprint(count.Add(tx, 1)), nil }
	return k
}

func (k *keyspace) expect(want status, kind opKind, id opID) {
	k.Helper()
	if got := k.execute(k.op(kind, id)); status(got[0]) != want {
		k.Errorf("the answer is %q, want status %d", got, want)
	}
}

func (k *keyspace) counted(want int64) {
	k.Helper()
	if got := count.Get(ViewOf(k.rows)); got != want {
		k.Errorf("the method has run %d times, want %d", got, want)
	}
}

func TestLateCopiesDoNotRun(t *testing.T) {
	k := counting(t)
	id := opID{slot: 1, owner: 2, number: 3, deadline: k.call.Time + 1000}
	first := k.execute(k.op(opCallOnce, id))
	k.pass(1000 + laneGraceMillis)
	for _, kind := range []opKind{opCallOnce, opSettle} {
		if again := k.execute(k.op(kind, id)); !bytes.Equal(again, first) {
			t.Errorf("the result was %q, and is now %q", first, again)
		}
	}
	if k.pass(1); k.count(rowLane) != 0 || k.s.Due(k.rows) != 0 {
		t.Errorf("the record has not expired:\n%s", k.dump())
	}
	k.expect(statusBadTime, opCallOnce, id)
	k.expect(statusForgotten, opSettle, id)
	k.counted(1)
}

func TestSettledCallNeverRuns(t *testing.T) {
	k := counting(t)
	id := opID{slot: 1, owner: 2, number: 3, deadline: k.call.Time + 1000}
	k.expect(statusCancelled, opSettle, id)
	k.expect(statusCancelled, opCallOnce, id)
	k.expect(statusOK, opCallOnce, opID{1, 2, 4, id.deadline})
	k.expect(statusForgotten, opCallOnce, id)

	// The slot of another owner would come free before this deadline.
	other := opID{slot: 1, owner: 9, number: 1, deadline: k.call.Time + maxDeadlineMillis}
	k.expect(statusCancelled, opSettle, other)
	k.pass(maxDeadlineMillis)
	k.expect(statusLaneTaken, opCallOnce, other)
	k.pass(1)
	k.expect(statusBadTime, opCallOnce, other)
	k.expect(statusCancelled, opSettle, other)

	// This one could still run later.
	k.expect(statusForgotten, opSettle, opID{deadline: k.call.Time + maxDeadlineMillis + 1})
	k.counted(1)
}

func TestRecordsAreBoundedForEachKey(t *testing.T) {
	k := counting(t)
	id := opID{slot: 7, owner: 1, number: 1, deadline: k.call.Time}
	k.expect(statusOK, opCallOnce, id)
	k.call.Principal = [32]byte{2}
	for slot := range uint16(laneSlots) {
		k.expect(statusOK, opCallOnce, opID{slot, 1, 1, id.deadline})
	}
	k.expect(statusError, opCallOnce, opID{laneSlots, 1, 1, id.deadline})
	k.expect(statusLaneTaken, opCallOnce, opID{7, 2, 1, id.deadline})
	k.call.Principal = [32]byte{1}
	k.expect(statusOK, opSettle, id)
	k.counted(1 + laneSlots)

	k.pass(1000)
	k.expect(statusOK, opCallOnce, opID{7, 1, 2, k.call.Time})
	for range 2 + laneSlots/lanesPerSweep {
		k.pass(laneGraceMillis / (laneSlots / lanesPerSweep))
	}
	for range 2 * laneSlots / lanesPerSweep {
		k.pass(laneSweepMillis)
	}
	if k.count(rowLane) != 0 || k.s.Due(k.rows) != 0 {
		t.Errorf("%d records remain", k.count(rowLane))
	}
}

var errUnknown = &client.Error{Outcome: client.OutcomeUnknown, Cause: "timed out"}

// send executes an operation on a keyspace whose clock is skew ahead of the caller's.
func (k *keyspace) send(op []byte, skew time.Duration) []byte {
	k.pass(time.Now().Add(skew).UnixMilli() - k.call.Time)
	return k.execute(op)
}

func (k *keyspace) callOnce(ctx context.Context, send sender) (string, error) {
	op, _ := run.operation(opCallOnce, struct{}{})
	return run.answer(callOnce(ctx, send, op))
}

// Requests and replies get lost, and requests arrive late. The method refuses at random, so a late
// copy of a refused call would show in the count.
func TestCallIsExactlyOnce(t *testing.T) {
	for _, skew := range []time.Duration{0, time.Hour, -time.Hour, 0} {
		synctest.Test(t, func(t *testing.T) {
			k, random, reliable := newKeyspace(t), rand.New(rand.NewPCG(1, uint64(skew))), true
			k.method = func(tx *Tx) (string, error) {
				if random.IntN(3) == 0 {
					return "", errNo
				}
				return fmt.Sprint(count.Add(tx, 1)), nil
			}
			var late [][]byte
			send := func(_ context.Context, op []byte) ([]byte, error) {
				for len(late) > 0 && random.IntN(3) == 0 {
					i := random.IntN(len(late))
					k.send(late[i], skew)
					late = append(late[:i], late[i+1:]...)
				}
				switch fault := random.IntN(6); {
				case reliable || fault > 1:
					return k.send(op, skew), nil
				case fault == 0:
					k.send(op, skew)
				default:
					late = append(late, op)
				}
				<-time.After(time.Second)
				return nil, errUnknown
			}
			done := int64(0)
			for range 500 {
				result, err := k.callOnce(t.Context(), send)
				if reliable = false; err == nil {
					done++
				}
				if err != errNo && result != fmt.Sprint(done) {
					t.Fatalf("call %d has returned %q, %v", done, result, err)
				}
			}
			for _, op := range late {
				k.send(op, skew)
			}
			if k.counted(done); k.count(rowLane) != 1 {
				t.Errorf("one caller has %d records", k.count(rowLane))
			}
		})
	}
}

func TestCallGivesUpInTime(t *testing.T) {
	for _, c := range []struct {
		timeout, want time.Duration
		later         error
	}{
		{0, callTime, errUnknown},
		{0, callTime, client.Refuse("", "not sent")},
		{10 * time.Minute, 10 * time.Minute, errUnknown},
		{time.Second, time.Second, errUnknown},
		{0, 0, client.ErrClosed},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, start, sent := t.Context(), time.Now(), 0
			if c.timeout > 0 {
				var stop context.CancelFunc
				ctx, stop = context.WithTimeout(ctx, c.timeout)
				defer stop()
			}
			_, err := newKeyspace(t).callOnce(ctx, func(context.Context, []byte) ([]byte, error) {
				if sent++; sent == 1 {
					return nil, errUnknown
				}
				return nil, c.later
			})
			if took := time.Since(start); !client.Unknown(err) || took < c.want || took > c.want+longestPause || sent > 10+2*int(took.Seconds()) {
				t.Errorf("%+v: %v after %v and %d operations", c, err, took, sent)
			}
		})
	}
}

func TestCallLeavesASlotThatIsTaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, sent := counting(t), 0
		result, err := k.callOnce(t.Context(), func(_ context.Context, op []byte) ([]byte, error) {
			if o, _ := decodeOperation(op); sent == 0 {
				k.send(k.op(opCallOnce, opID{o.id.slot, o.id.owner + 1, 1, time.Now().UnixMilli()}), 0)
			}
			sent++
			return k.send(op, 0), nil
		})
		if result != "2" || err != nil || sent < 2 {
			t.Errorf("%q, %v after %d operations", result, err, sent)
		}
	})
}

func TestOnlyCallsThatFreeSpaceRunOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, long := newKeyspace(t), strings.Repeat("x", 200)
		k.do(func(tx *Tx) { words.Set(tx, "a", long); words.Set(tx, "b", long) })
		full := func(_ context.Context, op []byte) ([]byte, error) {
			if k.s.Grows(op) {
				return nil, client.Refuse("compact", "%w", client.ErrQuota)
			}
			return k.send(op, 0), nil
		}
		for i, c := range []struct {
			event, result string
			want          error
		}{{long, "", client.ErrQuota}, {"", long + long, client.ErrQuota}, {"gone", "done", nil}, {"again", "", client.ErrQuota}} {
			k.method = func(tx *Tx) (string, error) { words.Delete(tx, "a"); news.Emit(tx, c.event); return c.result, nil }
			before := k.dump()
			if _, err := k.callOnce(t.Context(), full); !errors.Is(err, c.want) || (err == nil) == (k.dump() == before) || strings.Contains(fmt.Sprint(err), "compact") {
				t.Errorf("call %d: %v", i, err)
			}
		}
	})
}

func TestFirstCallIsSettledAlthoughTheLeaseClockLags(t *testing.T) {
	k := counting(t)
	k.call.Time, k.call.LeaseLag = 10*3600_000, 3600_000
	id := opID{slot: 1, owner: 2, number: 3, deadline: k.call.Time + 1000}
	k.expect(statusBadTime, opCallOnce, id)
	k.expect(statusCancelled, opSettle, id)
	k.expect(statusForgotten, opSettle, opID{deadline: k.call.Time + maxDeadlineMillis + 1})
	k.expect(statusOK, opCallOnce, opID{2, 2, 1, k.call.Time - k.call.LeaseLag})
	if k.pass(maxDeadlineMillis + 1); k.count(rowLane) != 1 {
		t.Errorf("the long record delays the sweep:\n%s", k.dump())
	}
	k.pass(k.call.LeaseLag - maxDeadlineMillis)
	k.expect(statusCancelled, opCallOnce, id)
	k.counted(1)
}

func TestReserveIsBounded(t *testing.T) {
	k, number, long := newKeyspace(t), uint64(0), strings.Repeat("x", 1_000_000)
	call := func(want status, kind opKind, f func(tx *Tx)) {
		t.Helper()
		number++
		k.method = func(tx *Tx) (string, error) { f(tx); return "", nil }
		k.expect(want, kind, opID{1, 1, number, k.call.Time})
	}
	grow := func(tx *Tx) { tx.UseReserve(); words.Set(tx, fmt.Sprint(number), long) }
	for range 8 {
		call(statusOK, opShrinking, grow)
	}
	call(statusGrows, opShrinking, grow)
	call(statusGrows, opShrinking, func(tx *Tx) { count.Add(tx, 1) })
	call(statusOK, opShrinking, func(tx *Tx) { words.Delete(tx, "1") })
	call(statusOK, opShrinking, grow)
	call(statusGrows, opShrinking, grow)
	call(statusOK, opCallOnce, func(tx *Tx) { count.Add(tx, 1) })
	call(statusOK, opShrinking, func(tx *Tx) { tx.UseReserve(); words.Set(tx, "a", "") })
	if row, _ := k.rows.Get([]byte("r")); string(row) != "\x00\x00\x00\x00\x00\x00\x00\x0b" {
		t.Errorf("after a call that found space, the count is %x", row)
	}
}

func TestRecordOutlastsEveryDeadlineThatItCovers(t *testing.T) {
	k := counting(t)
	early := opID{slot: 1, owner: 2, number: 1, deadline: k.call.Time + maxDeadlineMillis}
	k.expect(statusCancelled, opSettle, early)
	k.expect(statusOK, opCallOnce, opID{1, 2, 2, k.call.Time})
	k.pass(maxDeadlineMillis)
	k.expect(statusForgotten, opCallOnce, early)
	k.counted(1)
}

func TestUnsettledCallStaysUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var kinds []opKind
		_, err := newKeyspace(t).callOnce(t.Context(), func(_ context.Context, op []byte) ([]byte, error) {
			if kinds = append(kinds, opKind(op[0])); opKind(op[0]) == opSettle {
				return statusForgotten.with(nil), nil
			}
			return nil, &client.Error{Outcome: client.OutcomeUnknown, Err: client.ErrNoSpace}
		})
		if !client.Unknown(err) || len(kinds) != 2 {
			t.Errorf("%v after operations of the kinds %v", err, kinds)
		}
	})
}
