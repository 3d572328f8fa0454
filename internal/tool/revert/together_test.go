package revert

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// tryTransact makes writes in one transaction. It may be called from any goroutine.
func (w *world) tryTransact(writes values) error {
	if w.store != nil {
		return w.transactItems(writes)
	}
	var txn kv.Txn
	for key, value := range writes {
		var op kv.Op = kv.Put{Key: []byte(key), Value: []byte(value)}
		if value == "" {
			op = kv.DeleteRange{Interval: kv.Key([]byte(key))}
		}
		txn.Then = append(txn.Then, op)
	}
	_, _, err := w.target().rows.Txn(w.Context(), txn)
	return err
}

func (w *world) transactItems(writes values) error {
	return w.store.Use(w.Context(), []string{w.scope.Table}, func(tables store.Tables) error {
		t := tables[w.scope.Table]
		var changes []store.Change
		for key, value := range writes {
			row, err := t.Schema.RowOfKey(attr.Map{"id": attr.String(key)})
			if err != nil {
				return err
			}
			var item attr.Map
			if value != "" {
				item = attr.Map{"id": attr.String(key), "v": attr.String(value)}
			}
			set := func(*schema.Table, attr.Map) (attr.Map, error) { return item, nil }
			changes = append(changes, store.Change{Ref: store.Ref{Table: t, Row: row}, Apply: set})
		}
		_, err := w.store.Transact(w.Context(), changes, nil)
		return err
	})
}

// transfer returns a time before a transaction that moves 1 from a to b, and before a put of another key.
func (w *world) transfer() (at time.Time, before values) {
	before = values{"a": "5", "b": "5", "c": "5", "note": "good"}
	w.write(before)
	at = w.mark()
	w.must(w.tryTransact(values{"a": "4", "b": "6", "receipt": "1"}))
	w.write(values{"note": "bad"})
	return at, before
}

func (w *world) expectConflict(err error, begun bool) Result {
	w.Helper()
	conflict, ok := errors.AsType[*ConflictError](err)
	if !ok || conflict.Begun != begun {
		w.Fatalf("the run gives %#v, want a conflict with Begun %t", err, begun)
	}
	return conflict.Result
}

func TestTransactionsAreUndoneTogetherAndOnce(t *testing.T) {
	t.Parallel()
	inEachKind(t, startCluster(t, 1, nil), func(w *world) {
		at, before := w.transfer()
		p := w.plan(Span{At: at})
		w.run(p, write, values{"a": "put", "b": "put", "receipt": "delete", "note": "put"})
		w.expect(before)
		w.run(p, write, values{"a": "done", "b": "done", "receipt": "done", "note": "done"})
	})
}

func TestTransferAfterThePlanRefusesTheRevert(t *testing.T) {
	t.Parallel()
	for name, rival := range map[string]struct {
		writes values
		late   bool
	}{
		"before the look":  {writes: values{"b": "3", "c": "8"}},
		"before the write": {writes: values{"b": "3", "c": "8"}, late: true},
		"to the old value": {writes: values{"b": "5", "c": "6"}},
		"of a single key":  {writes: values{"b": "9"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inEachKind(t, startCluster(t, 1, nil), func(w *world) { testTransferAfterThePlan(w, rival.writes, rival.late) })
		})
	}
}

func testTransferAfterThePlan(w *world, writes values, late bool) {
	at, partly := w.transfer()
	p, target, want := w.plan(Span{At: at}), w.target(), w.read()
	other, _ := w.asOther()
	var b []byte // its row
	_, err := target.Run(w.Context(), p, Options{Report: func(r Result) error {
		if nameOf(r.Key, r.Item) == "b" {
			b = r.Key
		}
		return nil
	}})
	w.must(err)
	rival := func(row []byte) {
		if bytes.Equal(row, b) {
			if err := other.tryTransact(writes); err != nil {
				w.Error(err)
			}
		}
	}
	if late {
		target.rows = &racingRows{rows: target.rows, rival: rival}
	} else {
		rival(b)
	}
	_, err = w.tryRun(target, p, write)
	if conflict := w.expectConflict(err, false); nameOf(conflict.Key, conflict.Item) != "b" {
		w.Errorf("the conflict names %+v", conflict)
	}
	maps.Copy(want, writes)
	w.expect(want)

	_, err = w.tryRun(w.target(), p, Options{})
	w.must(err)
	_, err = w.tryRun(w.target(), p, Options{Write: true, Partial: true})
	w.must(err)
	maps.Copy(partly, writes)
	w.expect(partly)
}

// manyTransfers changes keys in transactions, and returns a time before them.
func (w *world) manyTransfers(keys int) (at time.Time, before values) {
	before = numbered(keys, "good")
	w.write(before)
	at = w.mark()
	for names := range slices.Chunk(slices.Sorted(maps.Keys(before)), 20) {
		writes := values{}
		for _, key := range names {
			writes[key] = "bad" + key
		}
		w.must(w.tryTransact(writes))
	}
	return at, before
}

func TestLargeRevertIsRefusedOrStopsAtATransfer(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	inEachKind(t, startCluster(t, 1, nil), func(w *world) {
		keys := 160
		if w.scope.Keyspace == string(aTable) { // whose transactions may be larger
			keys = batchKeys
		}
		at, before := w.manyTransfers(keys)
		w.must(w.tryTransact(values{"k0000": "bad", "z": "new"})) // the deletes come last
		p, bad := w.plan(Span{At: at}), w.read()
		other, _ := w.asOther()
		var once sync.Once
		_, err := w.target().Run(w.Context(), p, Options{Write: true, Report: func(Result) (err error) {
			once.Do(func() { err = other.tryTransact(values{"z": "", "y": "new"}) })
			return err
		}})
		w.expectConflict(err, true)

		w.must(w.tryTransact(values{"k0001": bad["k0001"], "k0002": bad["k0002"]}))
		_, err = w.tryRun(w.target(), p, write)
		w.expectConflict(err, false)
		_, err = w.tryRun(w.target(), w.plan(Span{At: at}), write)
		w.must(err)
		w.expect(before)
	})
}

func TestTransferInALaterBatchRefusesTheRevert(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	w := newWorld(t, startCluster(t, 1, nil), aKeyspace)
	at, before := w.manyTransfers(batchKeys + 20)
	p := w.plan(Span{At: at})
	last := slices.Max(slices.Collect(maps.Keys(before)))
	w.must(w.tryTransact(values{last: "theirs", "z": "theirs"}))
	want := w.read()
	_, err := w.tryRun(w.target(), p, write)
	w.expectConflict(err, false)
	w.expect(want)

	p = w.plan(Span{At: at})
	for _, want := range []Counts{{Put: int64(len(before)), Deleted: 1}, {Done: p.Keys()}} {
		counts, err := w.target().Run(w.Context(), p, Options{Write: true, Report: func(Result) error { return nil }})
		if w.must(err); counts != want {
			t.Errorf("the run counts %+v, want %+v", counts, want)
		}
		w.expect(before)
	}
}

func TestCommandNamesTheWaysOutOfAConflict(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newWorld(t, startCluster(t, 1, nil), aTable).command(testcluster.Tagma(t))
	at, before := c.transfer()
	revert := "revert --yes --at " + at.Format(time.RFC3339)
	conflict := func(b, unplanned string) (commands []string) {
		c.save(at)
		c.must(c.tryTransact(values{"b": b, unplanned: "8"}))
		result := c.cli.Run(c.line(revert)...)
		c.must(result.Check(1, `the revert is unfinished, because "b" was written`))
		for _, quoted := range strings.Split(result.Stderr, "`tagma ")[1:] {
			command, _, _ := strings.Cut(quoted, "`")
			commands = append(commands, command)
		}
		if len(commands) != 3 {
			t.Fatalf("the error is %s", result.Stderr)
		}
		return commands
	}
	c.cli.Expect(4, `"b" (changed)`, strings.Fields(conflict("3", "c")[2])...)
	c.expect(values{"a": "5", "b": "3", "c": "8", "note": "good"})
	for _, command := range conflict("2", "d")[:2] {
		c.cli.Expect(0, "revert", strings.Fields(command)...)
	}
	c.expect(before)
}

func TestRefusedCommandLeavesNoPlan(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newWorld(t, startCluster(t, 1, nil), aTable).command(testcluster.Tagma(t))
	at, _ := c.transfer()
	var teller sync.WaitGroup
	var stopped atomic.Bool
	defer teller.Wait()
	defer stopped.Store(true)
	teller.Go(func() {
		for n := 0; !stopped.Load(); n++ {
			if err := c.tryTransact(values{"a": strconv.Itoa(-n), "b": strconv.Itoa(10 + n)}); err != nil {
				t.Error(err)
			}
		}
	})
	var result testcluster.Result
	testcluster.Until(t, "a revert meets a transfer", func() bool {
		result = c.cli.Run(c.line("revert --yes --at " + at.Format(time.RFC3339))...)
		return result.Code != 0
	})
	if c.must(result.Check(1, "nothing was reverted")); c.planned() {
		t.Error("the refused revert has left its plan")
	}
}

// A gateway often has the same client key as the command.
func TestTransferWithTheSameClientKeyRefusesTheRevert(t *testing.T) {
	t.Parallel()
	inEachKind(t, startCluster(t, 1, nil), func(w *world) {
		at, _ := w.transfer()
		p := w.plan(Span{At: at})
		w.must(w.tryTransact(values{"b": "5", "c": "6"}))
		want := w.read()
		_, err := w.tryRun(w.target(), p, write)
		w.expectConflict(err, false)
		w.expect(want)
	})
}

func TestRecreateFinishesATransactionWithAnUnprovenKey(t *testing.T) {
	t.Parallel()
	inEachKind(t, startCluster(t, 1, nil), func(w *world) {
		before := values{"a": "5", "b": "5", "closed": "2"}
		w.write(before)
		at := w.mark()
		w.must(w.tryTransact(values{"a": "6", "b": "6", "closed": ""}))
		p := w.plan(Span{At: at})
		w.write(values{"closed": "theirs"})
		w.write(values{"closed": ""})
		w.compact()
		w.run(p, write, values{"a": "put", "b": "put", "closed": "unproven"})
		w.run(p, Options{Write: true, Recreate: true}, values{"a": "done", "b": "done", "closed": "put"})
		w.expect(before)
	})
}

func TestLargeRevertStopsAtAKeyWithANewValue(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, 1, nil), aKeyspace)
	at, _ := w.manyTransfers(kv.MaxTxnOps)
	w.must(w.tryTransact(values{"k0000": "bad", "z": "new"})) // the deletes come last
	var once sync.Once
	_, err := w.target().Run(w.Context(), w.plan(Span{At: at}), Options{Write: true, Report: func(Result) (err error) {
		once.Do(func() { err = w.tryTransact(values{"z": "theirs", "y": "new"}) })
		return err
	}})
	if conflict := w.expectConflict(err, true); string(conflict.Key) != "z" {
		t.Errorf("the conflict names %+v", conflict)
	}
}
