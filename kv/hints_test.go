package kv_test

import (
	"bytes"
	"iter"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/state/keyscan"
	"github.com/tagma-db/tagma/kv"
)

// hintedRows notes the values to which hints lead.
type hintedRows struct {
	memRows
	values [][]byte
}

func (r *hintedRows) ReadAhead(hints iter.Seq[keyscan.Hint]) {
	for h := range hints {
		key, value, _ := r.First(h.Prefix, h.Rest)
		r.values = append(r.values, bytes.Clone(value))
		if h.Then != nil && h.Then(key) != nil {
			value, _ = r.Get(h.Then(key))
			r.values = append(r.values, bytes.Clone(value))
		}
	}
}

// The row with the near value of these puts ends in N, and that with the far value in F.
var (
	hintedNear = kv.Put{Key: []byte("ne\x00ar"), Value: []byte("N")}
	hintedFar  = kv.Put{Key: []byte("far"), Value: bytes.Repeat([]byte("F"), 1000)}
)

// take returns N or F for each of those rows, v for a version without its value, and ? for a miss.
func (r *hintedRows) take() (found string) {
	for _, value := range r.values {
		switch {
		case len(value) == 0:
			found += "?"
		case value[len(value)-1] < 'F':
			found += "v"
		default:
			found += string(value[len(value)-1:])
		}
	}
	r.values = nil
	return found
}

func TestHintsLeadToTheRowsOfAnOperation(t *testing.T) {
	rows, hinter := &hintedRows{}, kv.Machine{}.ChangeSource().(keyscan.Hinter)
	execute(t, rows, kv.Txn{Then: []kv.Op{hintedNear, hintedFar}}.Encode())
	near, far := kv.Interval{Key: hintedNear.Key}, kv.Interval{Key: hintedFar.Key}
	get := kv.Txn{Then: []kv.Op{kv.Range{Interval: far}}}
	for i, c := range []struct {
		op   kv.Op
		want string
	}{
		{kv.Range{Interval: near}, "N"},
		{kv.Range{Interval: far}, "vF"},
		{kv.Range{Interval: far, KeysOnly: true}, "v"},
		{kv.Range{Interval: far, CountOnly: true}, "v"},
		{kv.Range{Interval: kv.Prefix(far.Key)}, ""},
		{kv.Put{Key: far.Key}, "v"},
		{kv.Put{Key: far.Key, PrevKV: true}, "vF"},
		{kv.Put{Key: far.Key, IgnoreValue: true}, "vF"},
		{kv.DeleteRange{Interval: far}, "v"},
		{kv.DeleteRange{Interval: far, PrevKV: true}, "vF"},
		{kv.Txn{Compares: []kv.Compare{kv.Absent(far.Key), {Interval: far, Target: kv.TargetValue, Relation: kv.Equal}}}, "vvF"},
		{kv.Txn{Then: []kv.Op{hintedNear}, Else: []kv.Op{get}}, "NvF"},
		{kv.As{User: "ann", Op: get}, "vF"},
		{kv.Prepare{Manifest: []byte("m"), Part: get}, "vF"},
		{kv.ReadPart{Part: get}, "vF"},
	} {
		raw := c.op.Encode()
		rows.ReadAhead(slices.Values(hinter.Hints(nil, raw)))
		if got := rows.take(); got != c.want {
			t.Errorf("operation %d, a %T: the hints lead to %q, want %q", i, c.op, got, c.want)
		}
		if hints := hinter.Hints(nil, raw[:len(raw)-1]); len(hints) > 0 {
			t.Errorf("operation %d has hints although it is cut short", i)
		}
	}
}

func TestSweepAnnouncesTheReplacedRows(t *testing.T) {
	rows := &hintedRows{}
	var revision int64
	for _, put := range []kv.Put{hintedNear, hintedFar, {Key: hintedNear.Key}, {Key: hintedFar.Key}, {Key: []byte("new")}} {
		revision = execute(t, rows, put.Encode()).Revision
	}
	execute(t, rows, kv.Compact{Revision: revision}.Encode())
	if got := rows.take(); got != "NvF" {
		t.Errorf("the hints lead to %q", got)
	}
}
