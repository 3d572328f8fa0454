package client

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

func numberedPuts(count int) (ops []kv.Put) {
	for i := range count {
		ops = append(ops, kv.Put{Key: fmt.Appendf(nil, "%04d/k", i)})
	}
	return ops
}

func TestPutAllRunsEachPutOnceThroughSplits(t *testing.T) {
	m, ops := newModel(t, protocol.Newest), numberedPuts(200)
	table := m.create(byFirstPart)
	ops[7].Value = make([]byte, 4<<20)
	m.splitEvery(30, 4)
	for i, err := range table.PutAll(t.Context(), ops) {
		pair, _, failed := table.Get(t.Context(), ops[i].Key)
		if m.must(failed); i == 7 && (!errors.Is(err, kv.CodeTooLarge) || pair.Version != 0) || i != 7 && (err != nil || pair.Version != 1) {
			t.Errorf("put %d ends with %v, and has run %d times", i, err, pair.Version)
		}
	}
	if shards := len(table.Keyspaces()); shards <= byFirstPart.Shards {
		t.Errorf("the table has %d shards", shards)
	}
}

func TestPutAllReportsEachOutcome(t *testing.T) {
	m, ops := newModel(t, protocol.Newest), numberedPuts(20)
	table := m.create(TableOptions{})
	cutOff, err := m.client(firstKey, 6).Table(t.Context(), "t")
	m.must(err)
	for i, err := range cutOff.PutAll(t.Context(), ops) {
		if (err == nil) != (i < 5) || err != nil && !Unknown(err) {
			t.Errorf("put %d of a client that is cut off: %v", i, err)
		}
	}
	backup := m.backup()
	m.splitAll(2)
	m.must(errors.Join(table.PutAll(t.Context(), ops)...))
	m.keyspaces = backup // a recovery undoes the splits
	m.must(errors.Join(table.PutAll(t.Context(), ops)...))
	delete(m.keyspaces, table.Keyspaces()[0])
	if errs := table.PutAll(t.Context(), ops); slices.ContainsFunc(errs, func(err error) bool { return !errors.Is(err, kv.CodeNoShard) || Unknown(err) }) {
		t.Errorf("puts into a shard that an operator has deleted: %v", errs)
	}
}

func TestPutAllRaisesTheFloor(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table := m.create(TableOptions{TableLayout: TableLayout{Shards: 1}})
	m.must(errors.Join(table.PutAll(t.Context(), numberedPuts(20))...))
	if !refusesProof(table.home.Keyspace(table.Keyspaces()[0]), 20) {
		t.Error("the client accepts a proof that lacks some of its puts")
	}
}
