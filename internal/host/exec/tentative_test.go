package exec

import (
	"errors"
	"fmt"
	"reflect"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func (l *solo) tentative(requests ...*message.Request) []Reply {
	return l.Tentative(&pbft.Ordered{Seq: message.Seq(l.state.Seq + 1), Time: l.wall, Requests: requests})
}

func TestTentativeLeavesNoTrace(t *testing.T) {
	l := newSolo(t, counter{})
	l.done(l.request(1, 1, "a"), "a")
	dropped, record := l.request(1, 2, "x"), l.state.Record
	if replies := l.tentative(dropped); len(replies) != 1 {
		t.Fatalf("%d tentative replies", len(replies))
	}
	if _, cached := l.Answer(dropped); cached || l.state.Record != record || len(l.out.Report.Uses) != 0 {
		t.Error("the tentative execution shows in the state")
	}
	batch := []*message.Request{l.request(2, 1, "b"), l.request(1, 2, "c")}
	if early, final := l.tentative(batch...), l.batch(batch...); !reflect.DeepEqual(early, final) {
		t.Errorf("the tentative replies are %+v, and the final ones %+v", early, final)
	}
	l.done(l.request(1, 3, "d"), "abcd")
}

func TestTentativeOnlyForOrdinaryOperations(t *testing.T) {
	put := kv.Put{Key: []byte("k")}
	l := newSolo(t, kv.Machine{})
	answers := func(op kv.Op) bool { return l.tentative(l.request(2, 1, string(op.Encode()))) != nil }
	if answers(put) {
		t.Error("the slot that founds the group got a tentative reply")
	}
	l.ask(l.request(1, 1, string(put.Encode())))
	if !answers(put) {
		t.Fatal("a put got no tentative reply")
	}
	for _, op := range []kv.Op{kv.Sweep{Defragment: true}, kv.Drop{}, kv.Pause{Token: 1}} {
		if answers(op) {
			t.Errorf("%T got a tentative reply", op)
		}
	}
	if l.Tentative(&pbft.Ordered{Seq: 2, Time: l.wall, MayEnd: true, Requests: []*message.Request{l.request(1, 2)}}) != nil {
		t.Error("a slot that may end the epoch got a tentative reply")
	}
	l.Control().Orders.Task.Number++
	if answers(put) {
		t.Error("a put during a task got a tentative reply")
	}
	l.Control().Status.Task++
	l.Control().Status.Phase = directory.Sending
	if answers(put) {
		t.Error("a put during a move got a tentative reply")
	}
}

// overdue is a counter with a deadline that has passed.
type overdue struct {
	counter
	expiries *int
}

func (overdue) Due(machine.Rows) int64       { return 1 }
func (m overdue) Expire(machine.Rows, int64) { *m.expiries++ }

// The fence keeps requests from such a machine, but not timers.
func TestTentativeCallsNoMachineThatLacksTheVersion(t *testing.T) {
	for version, want := range map[int]bool{1: true, 2: false} {
		expiries := 0
		l := newSolo(t, overdue{expiries: &expiries})
		l.done(l.request(1, 1, "a"), "a")
		l.state.RaiseMachine(version)
		l.wall, expiries = l.wall+1000, 0
		if replies := l.tentative(l.request(1, 2, "b")); (len(replies) > 0) != want || (expiries > 0) != want {
			t.Errorf("version %d has %d tentative replies and %d calls of Expire", version, len(replies), expiries)
		}
	}
}

// spender repeats one kind of work, and hides any panic.
type spender struct{ steps *int }

func (m spender) Execute(rows machine.Rows, call machine.Call) []byte {
	defer func() { _ = recover() }()
	for *m.steps = 0; *m.steps < 2*maxTentativeCost; *m.steps++ {
		switch string(call.Op) {
		case "write":
			rows.Set(call.Op, nil)
		case "scan":
			rows.Scan(nil, nil, func(_, _ []byte) bool { return true })
		case "pay":
			machine.Pay(rows, 1)
		}
	}
	return nil
}

func TestTentativeCostIsBounded(t *testing.T) {
	steps := 0
	l := newSolo(t, spender{&steps})
	l.ask(l.request(1, 1, "nothing"))
	for _, op := range []string{"write", "scan", "pay"} {
		if replies := l.tentative(l.request(1, 2, op)); replies != nil || steps > maxTentativeCost {
			t.Errorf("%s: %d replies after %d steps", op, len(replies), steps)
		}
	}
}

// annotator adds its operation to any panic, as a wrapper for diagnostics does.
type annotator struct{}

func (annotator) Execute(rows machine.Rows, call machine.Call) []byte {
	defer func() {
		if p := recover(); p != nil {
			panic(fmt.Sprintf("%s: %v", call.Op, p))
		}
	}()
	if string(call.Op) == "bug" {
		panic("in the machine")
	}
	machine.Pay(rows, 2*maxTentativeCost)
	return nil
}

func TestTentativeRecoversOnlyFromItsLimit(t *testing.T) {
	l := newSolo(t, annotator{})
	l.ask(l.request(1, 1, "expensive"))
	if replies := l.tentative(l.request(1, 2, "expensive")); replies != nil {
		t.Errorf("an expensive operation got %+v", replies)
	}
	defer func() {
		if p := recover(); p != "bug: in the machine" {
			t.Errorf("the machine's own panic became %v", p)
		}
	}()
	l.tentative(l.request(1, 2, "bug"))
}

// inPlaceCounter changes the slice that Get returns. machine.Rows forbids that, but committed slots forgive it.
type inPlaceCounter struct{}

func (inPlaceCounter) Execute(rows machine.Rows, call machine.Call) []byte {
	value, ok := rows.Get(call.Op)
	if !ok {
		value = []byte("0")
	}
	value[0]++
	rows.Set(call.Op, value)
	return value
}

func TestTentativeSharesNoCachedRow(t *testing.T) {
	l := newSolo(t, inPlaceCounter{})
	l.done(l.request(1, 1, "k"), "1")
	l.tentative(l.request(1, 2, "k"))
	l.done(l.request(1, 2, "k"), "2")
}

type unreadableRows struct {
	*storage.MemRows
	err error
}

func (r *unreadableRows) Err() error { return r.err }

// A client would accuse a correct replica that passed off a refusal or a failed read as a result [I6].
func TestTentativeGivesOnlySoundResults(t *testing.T) {
	l, store := newSolo(t, counter{}), &unreadableRows{MemRows: storage.NewMemRows()}
	var err error
	if l.state.Rows, err = engine.Open(engine.Options{Store: store}); err != nil {
		t.Fatal(err)
	}
	l.done(l.request(1, 1, "a"), "a")
	reused, early, next := l.request(1, 1, "x"), l.request(1, 1000, "x"), l.request(1, 2, "b")
	if replies := l.tentative(reused, early, next); len(replies) != 1 || replies[0].Request != next {
		t.Errorf("got %d replies, want only that of the executed request", len(replies))
	}
	store.err = errors.New("read error")
	if l.tentative(next) != nil {
		t.Error("a failed store gave a tentative reply")
	}
}
