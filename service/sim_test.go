package service

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/sim"
)

// The simulator checks the contracts of the optional interfaces, here also for operations with IDs, failing
// timers and expiring events. A caller learns the keyspace's time from a refusal, as Call does.
func TestKeepsTheContractsOfMachine(t *testing.T) {
	captureLog(t)
	change := NewMethod[int, int64]("change")
	newService := func() machine.Machine {
		s := New("test")
		s.KeepEvents(10 * time.Second)
		change.Handle(s, func(tx *Tx, key int) (int64, error) {
			if _, ok := numbers.Get(tx, key); ok {
				numbers.Delete(tx, key)
				return 0, nil
			}
			numbers.Set(tx, key, key)
			alarms.Set(tx, fmt.Sprint(key), time.Duration(key)*time.Second)
			news.Emit(tx, "set")
			return count.Add(tx, 1), nil
		})
		alarms.Handle(s, func(tx *Tx, key string) error {
			if line.Push(tx, 1); key == "1" && count.Get(tx)%2 == 0 {
				return errNo
			}
			return nil
		})
		look.Handle(s, func(v View, _ struct{}) (text string, _ error) {
			for key := range numbers.All(v) {
				text += fmt.Sprint(key, line.Len(v))
			}
			return text, nil
		})
		look.AllowProofs(s, Anyone)
		news.Allow(s, Anyone)
		return s
	}
	recorded := false
	sim.CheckWith(t, sim.CheckOptions{
		Machine: newService,
		Runs:    int(testenv.Runs(64)),
		Operation: func(c *sim.Chooser, last sim.Exchange) []byte {
			previous, _ := decodeOperation(last.Op)
			deadline := previous.id.deadline
			if len(last.Result) > 0 && status(last.Result[0]) == statusBadTime {
				deadline = int64(uint64At(last.Result[1:], 0)) + callTime.Milliseconds()
			} else if c.Choose(8) == 0 {
				return look.Encode(struct{}{})
			}
			op, _ := change.operation(opCallOnce+opKind(max(c.Choose(6)-3, 0)), c.Choose(5))
			op.id = opID{uint16(c.Choose(4)), uint64(last.Client), previous.id.number + uint64(c.Choose(3)), deadline}
			return op.encode()
		},
		Invariant: func(rows machine.Rows) error {
			k := keyspace{rows: rows}
			recorded = recorded || k.count(rowLane) > 0 && k.count(rowTimer) > 0
			if k.count(rowTimer) != k.count(rowDue) || k.count(rowLane) > 0 && lanesDue(rows) == 0 {
				return fmt.Errorf("a timer lacks its index, or records lack their sweep:\n%s", k.dump())
			}
			return nil
		},
	})
	if !recorded {
		t.Error("no call with an ID has run")
	}
}

// failedCheck keeps the message with which a check has failed.
type failedCheck struct {
	testing.TB
	message string
}

func (s *failedCheck) Errorf(format string, args ...any) {
	s.message = fmt.Sprintf(format, args...)
}

func TestCheckFindsAHandlerThatFails(t *testing.T) {
	for want, handle := range map[string]func(*Tx, struct{}) (string, error){
		"a text of Go":   func(*Tx, struct{}) (string, error) { return "", errors.New("a text of Go") },
		"has no handler": func(tx *Tx, _ struct{}) (string, error) { alarms.Set(tx, "a", time.Second); return "", nil },
	} {
		s, check := New("test"), &failedCheck{TB: t}
		run.Handle(s, handle)
		sim.CheckWith(check, sim.CheckOptions{
			Machine:   func() machine.Machine { return s },
			Operation: func(*sim.Chooser, sim.Exchange) []byte { return run.Encode(struct{}{}) },
			Runs:      1,
		})
		if !strings.Contains(check.message, `fails in the handler of "run"`) || !strings.Contains(check.message, want) {
			t.Errorf("want a failure with %q, got %q", want, check.message)
		}
	}
}
