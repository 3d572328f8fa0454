package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/etcdmigrate"
	"github.com/tagma-db/tagma/internal/tool/revert"
	"github.com/tagma-db/tagma/kv"
)

// trialAccounts is the number of keys in the table of a pastTrial. Their balances sum to 0.
const trialAccounts = 12

var trialKeys = kv.Prefix([]byte("a"))

func trialKey(i int) []byte { return fmt.Appendf(nil, "a%02d", i) }

// trialBalance reads a value, which has a unique suffix.
func trialBalance(value []byte) int {
	number, _, _ := bytes.Cut(value, []byte(" "))
	balance, _ := strconv.Atoi(string(number))
	return balance
}

// pastTrial reads, dumps and reverts a table while a groupModel transfers, splits, moves and compacts.
type pastTrial struct {
	*testing.T
	dice   *rand.Rand
	world  *groupModel
	client *client.Client
	table  *client.Table
	counts map[string]int
	past   map[int64]map[string]string // what the reads at each second have returned
}

func newPastTrial(t *testing.T, seed uint64, counts map[string]int) *pastTrial {
	x := &pastTrial{T: t, dice: rand.New(rand.NewPCG(seed, 1)), world: newGroupModel(t, seed, counts), counts: counts, past: map[int64]map[string]string{}}
	x.client = client.StandIn(t, x.world.answer)
	var err error
	x.table, err = x.client.CreateTable(t.Context(), "bank", client.TableOptions{TableLayout: client.TableLayout{Shards: 2 + x.dice.IntN(3)}})
	x.must(err)
	for i := range trialAccounts {
		_, _, err := x.table.Put(t.Context(), kv.Put{Key: trialKey(i), Value: []byte("0")})
		x.must(err)
	}
	x.world.open(x.table.Keyspaces())
	return x
}

func (x *pastTrial) must(err error) {
	x.Helper()
	if err != nil {
		x.Fatal(err)
	}
}

// refused reports whether a read has failed for a reason that the model can give.
func (x *pastTrial) refused(what string, err error) bool {
	x.Helper()
	if err == nil {
		x.counts[what]++
		return false
	}
	if !errors.As(err, new(*client.TimeError)) && !errors.Is(err, kv.CodeCompacted) {
		x.Fatalf("%s: %v", what, err)
	}
	x.counts[what+" refused"]++
	return true
}

func (x *pastTrial) requireTotal(what string, pairs []kv.KV) map[string]string {
	x.Helper()
	values, total := map[string]string{}, 0
	for _, pair := range pairs {
		values[string(pair.Key)], total = string(pair.Value), total+trialBalance(pair.Value)
	}
	if len(pairs) != trialAccounts || len(values) != trialAccounts || total != 0 {
		x.Fatalf("%s has a total of %d: %v", what, total, values)
	}
	return values
}

// recently returns a time since the accounts were opened, or just ahead of the clocks.
func (x *pastTrial) recently() time.Time {
	return time.Unix(max(x.world.opened, x.world.clock()/1000+1-x.dice.Int64N(6)), 0)
}

// listAt reads the accounts at a cursor, in one of the ways that a table has.
func (x *pastTrial) listAt(cursor string) (pairs []kv.KV, err error) {
	op := kv.Range{Interval: trialKeys, Descending: x.dice.IntN(2) == 0, NoCount: x.dice.IntN(2) == 0}
	switch x.dice.IntN(3) {
	case 0:
		for i := 0; i < trialAccounts && err == nil; i++ {
			var page client.TablePage
			page, err = x.table.Page(x.Context(), kv.Range{Interval: kv.Key(trialKey(i))}, cursor)
			pairs = append(pairs, page.KVs...)
		}
	case 1:
		var page client.TablePage
		page, err = x.table.Page(x.Context(), op, cursor)
		pairs = page.KVs
	default:
		op.SortBy = []kv.Target{kv.TargetKey, kv.TargetValue}[x.dice.IntN(2)]
		_, err = x.table.List(x.Context(), op, cursor, func(page kv.RangeReply, _ int64) error {
			pairs = append(pairs, page.KVs...)
			return nil
		})
	}
	return pairs, err
}

// readAt also requires that a second never changes.
func (x *pastTrial) readAt(at time.Time) (pairs []kv.KV, cursor string) {
	cursor, err := x.table.CursorAt(x.Context(), trialKeys, at)
	if err == nil {
		pairs, err = x.listAt(cursor)
	}
	if x.refused("reads", err) {
		return nil, ""
	}
	values := x.requireTotal(fmt.Sprint("second ", at.Unix()), pairs)
	if earlier, ok := x.past[at.Unix()]; ok && !maps.Equal(values, earlier) {
		x.Fatalf("second %d has changed from %v to %v", at.Unix(), earlier, values)
	}
	x.past[at.Unix()] = values
	return pairs, cursor
}

func (x *pastTrial) dump() (pairs []kv.KV, cursor string) {
	before := x.world.balances()
	source := etcdmigrate.TableSource{Client: x.client, Table: x.table, Name: "bank", Keys: trialKeys}
	source.Present = func(ctx context.Context) (*client.TableMoment, error) {
		m, err := x.table.ControlPlane().Present(ctx, trialKeys, false)
		if err == nil && !m.Whole {
			err = &client.TimeError{} // the command would pause the table now
		}
		return m, err
	}
	cursor, err := etcdmigrate.Scratch{}.TablePages(x.Context(), source, func(page kv.RangeReply, _ int64) error {
		pairs = append(pairs, page.KVs...)
		return nil
	})
	if x.refused("dumps", err) {
		return nil, ""
	}
	x.requireTotal("a dump", pairs)
	for i, pair := range pairs {
		if pair.Version < before[i].Version {
			x.Fatalf("the dump has version %d of %s, which had %d before it began", pair.Version, pair.Key, before[i].Version)
		}
	}
	return pairs, cursor
}

// watchFrom requires that a watch from a read's cursor has exactly the changes that the read lacks. The table must be idle.
func (x *pastTrial) watchFrom(pairs []kv.KV, cursor string) {
	versions, missing := map[string]int64{}, int64(0)
	for _, pair := range pairs {
		versions[string(pair.Key)], missing = pair.Version, missing-pair.Version
	}
	for _, pair := range x.world.balances() {
		missing += pair.Version
	}
	ctx, stop := context.WithTimeout(x.Context(), time.Minute) // a lost event must fail the test
	defer stop()
	for resumed := 0; cursor != "" && missing > 0; resumed++ {
		for r, err := range x.table.Watch(ctx, trialKeys, client.TableWatchOptions{Cursor: cursor}) {
			if x.refused("events", err) {
				return
			}
			for _, e := range r.Events {
				versions[string(e.KV.Key)]++
				if e.KV.Version != versions[string(e.KV.Key)] {
					x.Fatalf("the watch has version %d of %s, want %d", e.KV.Version, e.KV.Key, versions[string(e.KV.Key)])
				}
			}
			cursor, missing = r.Cursor, missing-int64(len(r.Events))
			if missing == 0 || resumed == 0 {
				break
			}
		}
	}
}

// revertTo requires the total. If transfers go on meanwhile, the revert may be refused.
func (x *pastTrial) revertTo(at time.Time, busy bool) {
	target, err := revert.Open(x.client, x.table, revert.Scope{Keyspace: "default", Table: "bank"}, false)
	x.must(err)
	then, _ := x.readAt(at)
	if !busy {
		x.world.close()
	}
	plan, err := target.Plan(x.Context(), "", revert.Span{At: at}, func(int64) {})
	if x.refused("reverts", err) {
		return
	}
	defer plan.Close()
	if x.dice.IntN(2) == 0 {
		x.world.close()
	}
	counts, err := target.Run(x.Context(), plan, revert.Options{Write: true, Report: func(revert.Result) error { return nil }})
	conflict, refused := errors.AsType[*revert.ConflictError](err)
	switch {
	case refused && busy && !conflict.Begun:
		x.counts["reverts that meet a transfer"]++
	case err != nil || counts.Left > 0:
		x.Fatalf("the revert counts %+v (%v)", counts, err)
	case busy && counts.Put > 0:
		x.counts["reverts between transfers"]++
	}
	x.world.close()
	now := x.requireTotal("the reverted table", x.world.balances())
	if then != nil && !busy && !maps.Equal(now, x.past[at.Unix()]) {
		x.Fatalf("the reverted table has %v, want %v", now, x.past[at.Unix()])
	}
}

func (x *pastTrial) run() {
	var pairs []kv.KV
	var cursor string
	for range 8 {
		x.world.pass(x.dice.Int64N(1500))
		if x.dice.IntN(4) == 0 {
			pairs, cursor = x.dump()
		} else {
			pairs, cursor = x.readAt(x.recently())
		}
	}
	if x.dice.IntN(3) > 0 {
		x.revertTo(x.recently(), x.dice.IntN(2) == 0)
		return
	}
	x.world.close()
	x.watchFrom(pairs, cursor)
	for _, second := range slices.Sorted(maps.Keys(x.past)) {
		x.readAt(time.Unix(second, 0))
	}
}

// [I23]
func TestPastHasWholeTransactions(t *testing.T) {
	counts := map[string]int{}
	for seed := range testenv.Runs(1000) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newPastTrial(t, seed, counts).run() })
		})
	}
	t.Log(counts)
	for _, what := range []string{"reads", "dumps", "reverts", "events"} {
		if counts[what] <= 2*counts[what+" refused"] {
			t.Errorf("%d %s succeed, and %d are refused", counts[what], what, counts[what+" refused"])
		}
	}
	for _, what := range []string{"splits", "moves", "compactions", "late parts", "parts ahead of agreed time", "waits for votes", "reverts that meet a transfer"} {
		if counts[what] == 0 {
			t.Errorf("there were no %s", what)
		}
	}
}
