package client

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func bytesOf(names []string) (keys [][]byte) {
	for _, name := range names {
		keys = append(keys, []byte(name))
	}
	return keys
}

// expectAll requires GetAll to find what Get does, and returns how many reads it has made in each keyspace.
func (m *model) expectAll(table *Table, names []string) map[string]int {
	m.t.Helper()
	reads, arrive := map[string]int{}, m.arrive
	m.arrive = func(keyspace string) {
		if reads[keyspace]++; arrive != nil {
			arrive(keyspace)
		}
	}
	found := table.GetAll(m.t.Context(), bytesOf(names), GetOptions{})
	m.arrive = nil
	for i, got := range found {
		want, _, err := table.Get(m.t.Context(), []byte(names[i]))
		same := string(got.KV.Key) == string(want.Key) && got.KV.Mod == want.Mod && len(got.KV.Value) == len(want.Value)
		if !same || (got.Err == nil) != (err == nil) || err != nil && got.Err.Error() != err.Error() {
			m.t.Errorf("%.20q gives %.20q at %d (%v), want %.20q at %d (%v)",
				names[i], got.KV.Key, got.KV.Mod, got.Err, want.Key, want.Mod, err)
		} else if err == nil && got.Revision < max(want.Mod, 1) {
			m.t.Errorf("%.20q was put at revision %d, and read at %d", names[i], want.Mod, got.Revision)
		}
	}
	return reads
}

func TestGetAllMakesOneReadForEachShardAndPage(t *testing.T) {
	for _, version := range []int{protocol.OldestServed, protocol.Newest} {
		m := newModel(t, version)
		table := m.create(byFirstPart)
		keys := m.fill(table, 3*keysPerRead, 1)
		for _, c := range []struct {
			keys []string
			want []int // reads of each shard
		}{
			{nil, nil},
			{keys[:1], []int{1}},
			{append([]string{"missing", keys[5]}, keys[:100]...), []int{1, 1}},
			{keys, []int{2, 2}},
		} {
			if got := slices.Collect(maps.Values(m.expectAll(table, c.keys))); !slices.Equal(got, c.want) {
				t.Errorf("protocol %d: %d keys take %v reads, want %v", version, len(c.keys), got, c.want)
			}
		}
	}
}

func TestGetAllFollowsSplits(t *testing.T) {
	for n := 1; n <= 3; n++ {
		m := newModel(t, protocol.Newest)
		table := m.create(byFirstPart)
		keys := m.fill(table, 60, 1)
		m.splitEvery(n, 3)
		reads := m.expectAll(table, keys)
		if len(reads) <= byFirstPart.Shards && n < 3 || slices.Max(slices.Collect(maps.Values(reads))) > 1 {
			t.Errorf("with a split at every %d calls, the reads are %v", n, reads)
		}
	}
}

func TestGetAllStartsAgainAfterAnUndoneUpgrade(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table := m.create(TableOptions{TableLayout: TableLayout{Shards: 2}, Fixed: true})
	keys := m.fill(table, 10, 1)
	AssumeUpgrade(table)
	m.expectAll(table, keys)
}

// The table still exists, so each attempt finds only that the shard is missing.
func TestGetAllStartsAgainOnlyOnceForAMissingShard(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table := m.create(byFirstPart)
	keys, reads := bytesOf(m.fill(table, 20, 1)), 0
	delete(m.keyspaces, table.Keyspaces()[1])
	admit := func(ofRead [][]byte, read func() []kv.KV) error {
		if table.ShardOf(ofRead[0]) == 1 {
			if reads++; reads > 2 {
				return errors.New("the shard is read again and again")
			}
		}
		read()
		return nil
	}
	for i, got := range table.GetAll(t.Context(), keys, GetOptions{Admit: admit}) {
		isMissing := table.ShardOf(keys[i]) == 1
		if errors.Is(got.Err, kv.CodeNoShard) != isMissing || (got.KV.Key == nil) != isMissing {
			t.Errorf("%s of shard %d gives %+v", keys[i], table.ShardOf(keys[i]), got)
		}
	}
	if reads != 2 {
		t.Errorf("the missing shard was read %d times", reads)
	}
}

func TestGetAllReadsValuesThatExceedOneReply(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table := m.create(TableOptions{TableLayout: TableLayout{Shards: 1}})
	keys := m.fill(table, 10, 500<<10)
	if reads := m.expectAll(table, keys); reads[table.Keyspaces()[0]] != 3 {
		t.Errorf("ten values, of which four fit into a reply, take the reads %v", reads)
	}
	table.route(nil).current().conn.Limits.Store(new(kv.LimitsAt(protocol.Newest, machine.Limits{})))
	m.fill(table, 2, kv.MaxPayload+1) // each fits only into the reply of a single key
	m.expectAll(table, keys[:2])
	m.expectAll(table, keys)
}

func TestGetAllFailsOnlyTheInvalidKeys(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table := m.create(byFirstPart)
	m.expectAll(table, append(m.fill(table, 10, 1), "", strings.Repeat("k", kv.MaxKey+2)))
}

func TestGetAllFailsOnlyTheKeysOfALostShard(t *testing.T) {
	m := newModel(t, protocol.Newest)
	created := m.create(byFirstPart)
	keys, lost, asked := bytesOf(m.fill(created, 20, 1)), created.Keyspaces()[0], 0
	silence := &Error{Outcome: OutcomeNotDone, Cause: "timed out"}
	table, err := standIn(t, firstKey, func(keyspace []byte, k *conn.Call) conn.Outcome {
		if string(keyspace) == lost {
			asked++
			return conn.Outcome{Err: silence}
		}
		return m.execute(auth.NewSigner(testKey(firstKey)).Public(), keyspace, k)
	}).Table(t.Context(), "t")
	m.must(err)
	for i, got := range table.GetAll(t.Context(), keys, GetOptions{}) {
		isLost := table.ShardOf(keys[i]) == 0
		if errors.Is(got.Err, silence) != isLost || (got.KV.Key == nil) != isLost {
			t.Errorf("%s of shard %d gives %+v", keys[i], table.ShardOf(keys[i]), got)
		}
	}
	if asked != 1 {
		t.Errorf("the call has waited for %d timeouts", asked)
	}
}

func TestGetAllLetsAdmitBoundAndRefuseItsReads(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table := m.create(TableOptions{TableLayout: TableLayout{Shards: 8}})
	keys, refusal := bytesOf(m.fill(table, 100, 1)), errors.New("no memory")
	var running atomic.Int32
	admit := func(ofRead [][]byte, read func() []kv.KV) error {
		defer running.Add(-1)
		if running.Add(1) > 2 {
			t.Error("more than two reads are under way")
		}
		shard := table.ShardOf(ofRead[0])
		if shard != 0 && len(read()) != len(ofRead) {
			t.Errorf("the read of shard %d does not return its pairs", shard)
		}
		if shard <= 1 { // one before its read, and one after it
			return refusal
		}
		return nil
	}
	for i, got := range table.GetAll(t.Context(), keys, GetOptions{AtOnce: 2, Admit: admit}) {
		refused := table.ShardOf(keys[i]) <= 1
		if errors.Is(got.Err, refusal) != refused || (got.KV.Key == nil) != refused {
			t.Errorf("%s of shard %d gives %+v", keys[i], table.ShardOf(keys[i]), got)
		}
	}
}

func TestUpdateReadsTheKeysOfAShardTogether(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table := m.create(byFirstPart)
	keys := bytesOf(m.fill(table, 50, 1))
	m.must(table.Update(t.Context(), func(tx *Tx) error {
		m.calls = 0
		pairs, err := tx.GetAll(keys...)
		if len(pairs) != len(keys) || m.calls != byFirstPart.Shards {
			t.Errorf("%d pairs take %d reads", len(pairs), m.calls)
		}
		return err
	}))
}
