package directory_test

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

func TestReportKeepsLargeKeyspacesApart(t *testing.T) {
	const count, large, busy = 10_000, 700, 9_000
	var r directory.LoadReport
	for i := range uint64(count) {
		u := directory.Usage{Bytes: 10}
		switch i {
		case large:
			u.Bytes = count
		case busy:
			u.Load = 500
		}
		r.Add(100*i, u)
	}
	r.Finish(500 + count)
	var sum directory.Usage
	for _, p := range r.Pieces {
		sum = sum.Plus(p.Usage)
	}
	if err := codec.Decode(codec.Encode(&r), new(directory.LoadReport)); err != nil || sum != r.Total || sum.Load != 500+count || len(r.Pieces) < 20 {
		t.Errorf("%d pieces sum to %+v of %+v: %v", len(r.Pieces), sum, r.Total, err)
	}
	for _, at := range []uint64{100 * large, 100 * busy} {
		if !slices.ContainsFunc(r.Pieces, func(p directory.Piece) bool { return p.Range == directory.Range{Lo: at, Hi: at + 2} }) {
			t.Errorf("the keyspace at %d shares its piece", at)
		}
	}
}

func TestFullDiskLosesAndRegainsOneSeatAtATime(t *testing.T) {
	const minute = 60_000
	settings, n := directory.DefaultSettings(), &directory.Node{Groups: []uint64{1, 2, 3, 4}}
	var row directory.Capacity
	for i, step := range []struct {
		level   directory.DiskLevel
		minutes int64
		changed bool
		limit   int // -1: none
	}{
		{directory.Roomy, 0, false, -1},
		{directory.Tight, 0, true, -1},
		{directory.Full, 0, true, 4},
		{directory.Roomy, 0, false, 4},
		{directory.Full, 29, false, 4},
		{directory.Full, 30, true, 3},
		{directory.Full, 60, true, 2},
		{directory.Fair, 61, true, 2},
		{directory.Fair, 200, false, 2},
		{directory.Roomy, 200, true, 2},
		{directory.Roomy, 200, true, 3},
		{directory.Roomy, 229, false, 3},
		{directory.Roomy, 230, true, -1},
	} {
		var changed bool
		row, changed = row.After(directory.Disk{Level: step.level}, n, &settings, 1+step.minutes*minute)
		if changed != step.changed || row.Limited != (step.limit >= 0) || row.Limited && row.Limit != step.limit {
			t.Fatalf("step %d: changed %t, %+v", i, changed, row)
		}
		if row.Limited {
			n.Groups = n.Groups[:row.Limit]
		}
	}
}
