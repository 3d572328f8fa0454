package service

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/machine"
)

func writeEverything(tx *Tx) {
	words.Set(tx, "a", "b")
	words.Delete(tx, "kept")
	count.Add(tx, 1)
	line.Push(tx, 1)
	alarms.Set(tx, "a", time.Second)
	alarms.Cancel(tx, "kept")
	news.Emit(tx, "a")
	tx.NewToken()
}

func TestFailuresDiscardEverything(t *testing.T) {
	log, k := captureLog(t), newKeyspace(t)
	k.do(func(tx *Tx) { words.Set(tx, "kept", "1"); alarms.Set(tx, "kept", time.Hour) })
	k.refuses(errNo, func(tx *Tx) error { writeEverything(tx); return fmt.Errorf("wrapped: %w", errNo) })
	if log.Len() > 0 {
		t.Errorf("a refusal was logged: %s", log)
	}
	k.refuses(ErrFailed, func(tx *Tx) error { writeEverything(tx); panic("a bug") })
	for _, err := range []error{errors.New("a text of Go"), Error(""), Error(strings.Repeat("x", maxErrorBytes+1))} {
		k.refuses(ErrFailed, func(tx *Tx) error { writeEverything(tx); return err })
	}
	k.refuses(ErrFailed, func(*Tx) error { panic(errNo) })
	k.refuses(ErrFailed, func(tx *Tx) error { NewTimer[int]("unhandled").Set(tx, 1, 0); return nil })
	k.refuses(ErrFailed, func(tx *Tx) error { NewMap[string, int]("words").Get(tx, "kept"); return nil })
	if text := log.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "a bug") || !strings.Contains(text, "handler_test.go") {
		t.Errorf("want one line with the panic and its stack, got: %s", text)
	}
}

func TestLimitsAreRefusals(t *testing.T) {
	k, long := newKeyspace(t), strings.Repeat("x", maxValueBytes)
	k.do(func(tx *Tx) { count.Add(tx, -1); words.Set(tx, long[:maxKeyBytes-2], long[5:]) })
	for _, f := range []func(tx *Tx){
		func(tx *Tx) { words.Set(tx, long[:maxKeyBytes-1], "") },
		func(tx *Tx) { words.Get(tx, long) },
		func(tx *Tx) { alarms.Set(tx, long, 0) },
		func(tx *Tx) { words.Set(tx, "", long[4:]) },
		func(tx *Tx) { news.Emit(tx, long[:machine.MaxEventBytes]) },
		func(tx *Tx) { count.Add(tx, math.MinInt64) },
		func(tx *Tx) { count.Add(tx, math.MaxInt64); count.Add(tx, 2) },
		func(tx *Tx) {
			for range maxWrites + 1 {
				count.Add(tx, 0)
			}
		},
		func(tx *Tx) {
			for range maxWrittenBytes/maxValueBytes + 1 {
				words.Set(tx, "", long[5:])
			}
		},
	} {
		k.refuses(ErrTooLarge, func(tx *Tx) error { panicOf(func() { f(tx) }); return nil })
	}
	if _, err := k.try(func(*Tx) (string, error) { return long[:maxMethodResultBytes], nil }); err != ErrTooLarge {
		t.Errorf("a method's long result: %v", err)
	}
	k.query = func(View) (string, error) { return long, nil }
	if _, err := look.Decode(k.execute(look.Encode(struct{}{}))); err != ErrTooLarge {
		t.Errorf("a query's long result: %v", err)
	}
}

// failingRows panic at the first use after they are armed.
type failingRows struct {
	machine.Rows
	cause any
}

func (r *failingRows) fail() {
	if cause := r.cause; cause != nil {
		r.cause = nil
		panic(cause)
	}
}

func (r *failingRows) Get(key []byte) ([]byte, bool) { r.fail(); return r.Rows.Get(key) }

func (r *failingRows) Scan(lo, hi []byte, yield func(key, value []byte) bool) {
	r.Rows.Scan(lo, hi, func(key, value []byte) bool { r.fail(); return yield(key, value) })
}

func TestPanicsOfTheRowsPassThrough(t *testing.T) {
	causes := map[string]any{
		"incomplete proof": proof.ErrIncomplete,
		"proof too large":  control.ProofTooLarge,
		"tentative run":    "the tentative run is too expensive",
		"failed disk read": errors.New("input/output error"),
	}
	uses := map[string]func(v View){
		"get": func(v View) { words.Get(v, "a") },
		"scan": func(v View) {
			for range words.All(v) {
				continue
			}
		},
		"token": func(v View) {
			if tx, ok := v.(*Tx); ok {
				tx.NewToken()
			}
			count.Get(v)
		},
	}
	reactions := map[string]func(use func()) error{
		"ignores":  func(use func()) error { use(); return nil },
		"recovers": func(use func()) error { panicOf(use); return nil },
		"refuses":  func(use func()) error { panicOf(use); return errNo },
		"replaces": func(use func()) error { panicOf(use); panic("another") },
	}
	for name, cause := range causes {
		for used, use := range uses {
			for reacts, react := range reactions {
				k := newKeyspace(t)
				k.do(func(tx *Tx) { words.Set(tx, "a", "b"); alarms.Set(tx, "a", 0) })
				rows, before := &failingRows{Rows: k.rows}, k.dump()
				handle := func(v View) error { rows.cause = cause; return react(func() { use(v) }) }
				k.method = func(tx *Tx) (string, error) { count.Add(tx, 1); words.Set(tx, "z", ""); return "", handle(tx) }
				k.query = func(v View) (string, error) { return "", handle(v) }
				k.alarm = func(tx *Tx, _ string) error { return handle(tx) }
				look.AllowProofs(k.s, func(v View) bool { return handle(v) == nil })
				news.Allow(k.s, func(v View) bool { return handle(v) == nil })
				for entry, enter := range map[string]func(){
					"method":      func() { k.s.Execute(rows, machine.Call{Op: run.Encode(struct{}{})}) },
					"query":       func() { k.s.Read(rows, machine.Call{Op: look.Encode(struct{}{})}) },
					"timer":       func() { k.s.Expire(rows, k.call.Time+1) },
					"proof rule":  func() { k.s.MayProve(rows, machine.Call{Op: look.Encode(struct{}{})}) },
					"follow rule": func() { k.s.MayFollow(rows, machine.Call{}, "news") },
				} {
					if got := panicOf(enter); got != cause || k.dump() != before {
						t.Errorf("%s in a %s of a %s that %s it: the panic is %v", name, used, entry, reacts, got)
					}
				}
			}
		}
	}
}

// unreadableRow fails the reads of one row.
type unreadableRow struct {
	versionedRows
	key   []byte
	cause error
}

func (r *unreadableRow) Get(key []byte) ([]byte, bool) {
	if bytes.Equal(key, r.key) {
		panic(r.cause)
	}
	return r.Rows.Get(key)
}

// If it became the handler's failure, one replica would refuse a call that the others execute.
func TestFailedReadOfTheTimerOffsetPassesThrough(t *testing.T) {
	k := keyspaceAt(t, protocol.Newest, 0)
	rows := &unreadableRow{versionedRows{k.rows, protocol.Newest}, offsetKey, errors.New("input/output error")}
	k.rows, k.method = rows, func(tx *Tx) (string, error) { alarms.Set(tx, "a", time.Hour); return "", nil }
	var result []byte
	if got := panicOf(func() { result = k.execute(run.Encode(struct{}{})) }); got != rows.cause {
		t.Errorf("the panic is %v, and the result is %q", got, result)
	}
}

func TestAccessIsRefusedByDefault(t *testing.T) {
	captureLog(t)
	k := newKeyspace(t)
	allowed := func(call machine.Call) string {
		call.Op = look.Encode(struct{}{})
		_, proves := k.s.MayProve(k.rows, call)
		return fmt.Sprint(proves, k.s.MayFollow(k.rows, call, "news"), k.s.MayFollow(k.rows, call, "other"))
	}
	for version, rule := range map[int]func(View) bool{2: View.Privileged, 3: func(View) bool { panic("a bug") }} {
		look.AllowProofs(k.s.Since(version), rule)
		news.Allow(k.s.Since(version), rule)
	}
	for _, c := range []struct {
		call machine.Call
		want string
	}{
		{machine.Call{MachineVersion: 1, Delegate: true}, "false false false"},
		{machine.Call{MachineVersion: 2}, "false false false"},
		{machine.Call{MachineVersion: 2, Delegate: true}, "true true false"},
		{machine.Call{MachineVersion: 3, Delegate: true}, "false false false"},
	} {
		if got := allowed(c.call); got != c.want {
			t.Errorf("version %d, privileged %v: allowed %s", c.call.MachineVersion, c.call.Delegate, got)
		}
	}
}

func TestQueriesCannotWrite(t *testing.T) {
	k := newKeyspace(t)
	k.query = func(v View) (string, error) { _, writes := v.(*Tx); return fmt.Sprint(writes), nil }
	if got, err := look.Decode(k.execute(look.Encode(struct{}{}))); got != "false" || err != nil {
		t.Errorf("a query's view is a transaction: %s, %v", got, err)
	}
	asQuery := NewQuery[struct{}, string]("run")
	if _, err := asQuery.Decode(k.execute(asQuery.Encode(struct{}{}))); err != ErrUnknownMethod {
		t.Errorf("a method that is called as a query: %v", err)
	}
	if _, _, ok := k.s.Read(k.rows, machine.Call{Op: run.Encode(struct{}{})}); ok {
		t.Error("a method counts as a read")
	}
	look.AllowProofs(k.s, Anyone)
	if _, ok := k.s.MayProve(k.rows, machine.Call{Op: NewMethod[struct{}, string]("look").Encode(struct{}{})}); ok {
		t.Error("a method may be proven")
	}
}

func TestHandlersFollowTheVersion(t *testing.T) {
	k := newKeyspace(t)
	k.method = func(*Tx) (string, error) { return "first", nil }
	added := NewMethod[struct{}, string]("added")
	for _, m := range []Method[struct{}, string]{run, added} {
		m.Handle(k.s.Since(3), func(tx *Tx, _ struct{}) (string, error) { return fmt.Sprint("at ", tx.Version()), nil })
	}
	k.s.Since(4)
	for version, want := range map[int]string{1: "first, ", 2: "first, ", 3: "at 3, at 3", 4: "at 4, at 4"} {
		k.call.MachineVersion = version
		old, _ := run.Decode(k.execute(run.Encode(struct{}{})))
		if result, err := added.Decode(k.execute(added.Encode(struct{}{}))); old+", "+result != want || (err == ErrUnknownMethod) != (version < 3) {
			t.Errorf("version %d: %q, %q, %v", version, old, result, err)
		}
	}
	late := New("late").Since(2)
	late.KeepEvents(time.Hour)
	if got := fmt.Sprint(k.s.MachineVersions()) + ", " + fmt.Sprint(late.MachineVersions()); got != "1 4, 2 2" {
		t.Errorf("the releases support %s", got)
	}
}

func TestBadDeclarationsPanic(t *testing.T) {
	k := newKeyspace(t)
	for want, declare := range map[string]func(){
		"printable":        func() { NewCounter("a b") },
		"deterministic":    func() { NewTopic[float64]("t") },
		"cannot be a key":  func() { NewMap[time.Month, int]("fine"); NewTimer[float32]("t") },
		"registered twice": func() { NewQuery[int, int]("run").Handle(k.s, nil) },
		"not between":      func() { k.s.Since(0) },
		"cannot be kept":   func() { k.s.KeepEvents(0) },
	} {
		if got := fmt.Sprint(panicOf(declare)); !strings.Contains(got, want) {
			t.Errorf("want a panic with %q, got %s", want, got)
		}
	}
}

// Otherwise a malformed request would tell the two releases apart.
func TestRetiredHandlersCanBeOmitted(t *testing.T) {
	var seen [2]string
	for i := range seen {
		k := newKeyspace(t)
		k.do(func(tx *Tx) { alarms.Set(tx, "a", 0) })
		if i == 0 {
			run.Handle(k.s.Since(2), nil)
			look.Handle(k.s.Since(2), nil)
			alarms.Handle(k.s.Since(2), nil)
		} else {
			k.s = New("test").Since(2)
		}
		k.call.MachineVersion, k.rows = 2, rowsAtVersion{k.rows, 2}
		for _, op := range [][]byte{run.Encode(struct{}{}), look.Encode(struct{}{}), NewMethod[int, int]("run").Encode(1)} {
			seen[i] += string(k.execute(op))
		}
		k.pass(1)
		seen[i] += k.dump() + fmt.Sprint(k.s.Names())
	}
	if seen[0] != seen[1] {
		t.Errorf("the release that retires the handlers shows\n%s\nand the one without them\n%s", seen[0], seen[1])
	}
}

type rowsAtVersion struct {
	machine.Rows
	version int
}

func (r rowsAtVersion) MachineVersion() int { return r.version }

type payingRows struct {
	machine.Rows
	paid int
}

func (r *payingRows) Pay(rows int) { r.paid += rows }

func TestWorkThatLeavesNoRowsIsBoundedAndCharged(t *testing.T) {
	k, nested := newKeyspace(t), NewMethod[[][]struct{ A int }, int]("nested")
	rows := &payingRows{Rows: k.rows}
	k.rows = rows
	nested.Handle(k.s, func(*Tx, [][]struct{ A int }) (int, error) { return 0, nil })
	half := make([]struct{ A int }, 1<<15)
	if _, err := nested.Decode(k.execute(nested.Encode([][]struct{ A int }{half, half[2:]}))); err != nil || rows.paid != 1<<16 {
		t.Errorf("the largest request has cost %d: %v", rows.paid, err)
	}
	if _, err := nested.Decode(k.execute(nested.Encode([][]struct{ A int }{half, half[1:]}))); err != ErrTooLarge {
		t.Errorf("one element more: %v", err)
	}
	rows.paid = 0
	if k.refuses(errNo, func(tx *Tx) error { words.Set(tx, "", strings.Repeat("x", 6400)); return errNo }); rows.paid != 101 {
		t.Errorf("a discarded write has cost %d", rows.paid)
	}
	captureLog(t)
	k.alarm = func(tx *Tx, _ string) error { words.Set(tx, "", strings.Repeat("x", 6400)); return errNo }
	k.do(func(tx *Tx) { alarms.Set(tx, "", 0) })
	rows.paid = 0
	if k.pass(1); rows.paid < 101 {
		t.Errorf("the discarded write of a timer has cost %d", rows.paid)
	}
}
