package service

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
)

const errNo = Error("no")

var (
	run     = NewMethod[struct{}, string]("run")
	look    = NewQuery[struct{}, string]("look")
	words   = NewMap[string, string]("words")
	numbers = NewMap[int, int]("numbers")
	count   = NewCounter("count")
	line    = NewQueue[int]("line")
	alarms  = NewTimer[string]("alarms")
	news    = NewTopic[string]("news")
)

// keyspace runs a service on rows in memory. The tests replace its handlers as they go.
type keyspace struct {
	*testing.T
	s      *Service
	rows   machine.Rows
	call   machine.Call
	method func(tx *Tx) (string, error)
	query  func(v View) (string, error)
	alarm  func(tx *Tx, key string) error
}

func newKeyspace(t *testing.T) *keyspace {
	k := &keyspace{T: t, s: New("test"), rows: storage.NewMemRows(), call: machine.Call{Time: 1_000_000, Principal: [32]byte{1}}}
	run.Handle(k.s, func(tx *Tx, _ struct{}) (string, error) { return k.method(tx) })
	look.Handle(k.s, func(v View, _ struct{}) (string, error) { return k.query(v) })
	alarms.Handle(k.s, func(tx *Tx, key string) error { return k.alarm(tx, key) })
	return k
}

func (k *keyspace) execute(op []byte) []byte {
	call := k.call
	call.Op = op
	return k.s.Execute(k.rows, call)
}

func (k *keyspace) try(f func(tx *Tx) (string, error)) (string, error) {
	k.method = f
	return run.Decode(k.execute(run.Encode(struct{}{})))
}

func (k *keyspace) do(f func(tx *Tx)) {
	k.Helper()
	if _, err := k.try(func(tx *Tx) (string, error) { f(tx); return "", nil }); err != nil {
		k.Fatal(err)
	}
}

// refuses requires that a method fails, and leaves no trace.
func (k *keyspace) refuses(want error, f func(tx *Tx) error) {
	k.Helper()
	before := k.dump()
	if _, err := k.try(func(tx *Tx) (string, error) { return "", f(tx) }); !errors.Is(err, want) {
		k.Errorf("the error is %v, want %v", err, want)
	}
	if after := k.dump(); after != before {
		k.Errorf("a refused call has changed the rows from\n%sto\n%s", before, after)
	}
}

// pass lets time pass, and returns how often Expire has run.
func (k *keyspace) pass(millis int64) (steps int) {
	k.call.Time += millis
	for now := k.call.Time - k.call.LeaseLag; k.s.Due(k.rows) != 0 && k.s.Due(k.rows) <= now; steps++ {
		if k.s.Expire(k.rows, now); steps == 1000 {
			k.Fatal("Expire leaves its deadline")
		}
	}
	return steps
}

func (k *keyspace) dump() string {
	var text strings.Builder
	k.rows.Scan(nil, nil, func(key, value []byte) bool {
		fmt.Fprintf(&text, "%x %x\n", key, value)
		return true
	})
	return text.String()
}

func (k *keyspace) count(kind byte) (rows int) {
	k.rows.Scan([]byte{kind}, []byte{kind + 1}, func(_, _ []byte) bool { rows++; return true })
	return rows
}

// captureLog is for tests that do not run in parallel.
func captureLog(t *testing.T) *strings.Builder {
	text, old := new(strings.Builder), slog.Default()
	slog.SetDefault(slog.New(slog.NewTextHandler(text, nil)))
	t.Cleanup(func() { slog.SetDefault(old) })
	return text
}

func panicOf(f func()) (cause any) {
	defer func() { cause = recover() }()
	f()
	return nil
}
