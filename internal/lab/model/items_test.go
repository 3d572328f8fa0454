package model

import (
	"errors"
	"testing"
)

func wantVerdict(t *testing.T, name string, err error, right bool) {
	t.Helper()
	if _, violated := errors.AsType[*Violation](err); violated == right || (right && err != nil) {
		t.Errorf("%s: right is %t, and the verdict is: %v", name, right, err)
	}
}

func TestItemHistory(t *testing.T) {
	get := func(value string, count int64) ItemAttempt {
		return ItemAttempt{Op: ItemGet, Outcome: Done, Old: Item{value, count}}
	}
	put, add := ItemAttempt{Op: ItemPut, Value: "a", Outcome: Done}, ItemAttempt{Op: ItemAdd, Outcome: Done}
	lostAdd := ItemAttempt{Op: ItemAdd, Outcome: Unknown}
	swap := func(expect string, refused bool) ItemAttempt {
		return ItemAttempt{Op: ItemSwap, Expect: expect, Value: "b", Outcome: Done, Old: Item{Value: "a"}, Refused: refused}
	}
	remove := ItemAttempt{Op: ItemDelete, Outcome: Done, Old: Item{Value: "a"}}
	for name, c := range map[string]struct {
		attempts []ItemAttempt // one after another
		right    bool
	}{
		"a swap":                         {[]ItemAttempt{put, swap("x", true), swap("a", false), get("b", 0)}, true},
		"a stale read":                   {[]ItemAttempt{put, get("", 0)}, false},
		"a lost increment":               {[]ItemAttempt{add, add}, false},
		"a condition that is ignored":    {[]ItemAttempt{put, swap("x", false)}, false},
		"a true condition that fails":    {[]ItemAttempt{put, swap("a", true)}, false},
		"a deleted item that returns":    {[]ItemAttempt{put, remove, get("a", 0)}, false},
		"a throttled write that applies": {[]ItemAttempt{{Op: ItemAdd, Outcome: NotDone}, get("", 1)}, false},
		"a lost attempt without effect":  {[]ItemAttempt{lostAdd, add, get("", 1)}, true},
		"a lost attempt that comes late": {[]ItemAttempt{lostAdd, add, get("", 1), get("", 2)}, true},
		"a lost attempt that is doubled": {[]ItemAttempt{lostAdd, get("", 2)}, false},
		"a lost attempt that is undone":  {[]ItemAttempt{lostAdd, get("", 1), get("", 0)}, false},
		"an effect before its attempt":   {[]ItemAttempt{get("", 1), lostAdd}, false},
	} {
		var h ItemHistory
		for _, a := range c.attempts {
			h.Record(a, Since(Now()))
		}
		wantVerdict(t, name, h.Check(), c.right)
	}
}

func TestPayments(t *testing.T) {
	posted := func(from, to int64) []Account {
		return []Account{{from, map[string]int64{"t": from}}, {to, map[string]int64{"t": to}}}
	}
	for name, c := range map[string]struct {
		outcomes []Outcome
		accounts []Account
		right    bool
	}{
		"a repeat that applies once":  {[]Outcome{Unknown, Done}, posted(-5, 5), true},
		"a repeat that applies twice": {[]Outcome{Unknown, Done}, posted(-10, 10), false},
		"an unknown one that applies": {[]Outcome{Unknown, NotDone}, posted(-5, 5), true},
		"an unknown one that is lost": {[]Outcome{Unknown}, make([]Account, 2), true},
		"a known one that is lost":    {[]Outcome{Unknown, Done}, make([]Account, 2), false},
		"a cancelled one":             {[]Outcome{NotDone}, posted(-5, 5), false},
		"half of one":                 {[]Outcome{Unknown}, append(posted(-5, 5)[:1], Account{}), false},
		"money without one":           {nil, []Account{{Balance: -5}, {Balance: 5}}, false},
	} {
		var p Payments
		for _, o := range c.outcomes {
			p.Attempt("t", 0, 1, 5)(o)
		}
		wantVerdict(t, name, p.Check(c.accounts, Since(Now())), c.right)
	}
}

func TestCheckScan(t *testing.T) {
	var l Ledger
	l.Write("still", "old")(Done)
	l.Write("still", "s")(Done)
	l.Write("deleted", "d")(Done)
	l.Write("deleted", "")(Done)
	l.Write("busy", "b1")(Done)
	began := Now()
	l.Write("busy", "b2")(Done)
	for name, c := range map[string]struct {
		found        Scanned
		table, index bool
	}{
		"each once":                 {Scanned{"still": {"s"}, "busy": {"b2"}}, true, true},
		"an unchanged key missing":  {Scanned{"busy": {"b1"}}, false, false},
		"an unchanged key twice":    {Scanned{"still": {"s", "s"}, "busy": {"b1"}}, false, false},
		"an old value":              {Scanned{"still": {"old"}, "busy": {"b1"}}, false, false},
		"a deleted key":             {Scanned{"still": {"s"}, "busy": {"b1"}, "deleted": {"d"}}, false, false},
		"a key that nobody wrote":   {Scanned{"still": {"s"}, "busy": {"b1"}, "other": {"o"}}, false, false},
		"a changing key missing":    {Scanned{"still": {"s"}}, false, true},
		"a changing key twice":      {Scanned{"still": {"s"}, "busy": {"b1", "b2"}}, false, true},
		"one value twice":           {Scanned{"still": {"s"}, "busy": {"b1", "b1"}}, false, false},
		"a deleted key, empty":      {Scanned{"still": {"s"}, "busy": {"b1"}, "deleted": {""}}, false, false},
		"a changing key, corrupted": {Scanned{"still": {"s"}, "busy": {"b3"}}, false, false},
	} {
		wantVerdict(t, name+" in a table", l.CheckScan(c.found, Since(began), false), c.table)
		wantVerdict(t, name+" in an index", l.CheckScan(c.found, Since(began), true), c.index)
	}
}

func TestCheckIndex(t *testing.T) {
	implied := Scanned{"a": {"1"}}
	wantVerdict(t, "the same", CheckIndex("x", Scanned{"a": {"1"}}, implied), true)
	for name, found := range map[string]Scanned{
		"a missing entry": {}, "an old entry": {"a": {"0"}}, "two entries": {"a": {"0", "1"}}, "an entry without an item": {"a": {"1"}, "b": {"2"}},
	} {
		wantVerdict(t, name, CheckIndex("x", found, implied), false)
	}
}
