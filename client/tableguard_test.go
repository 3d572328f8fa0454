package client

import (
	"errors"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

func TestConnectionLooksForASchemaOnce(t *testing.T) {
	for layout, reads := range map[TableLayout]int{{Shards: 2}: 0, byFirstPart.TableLayout: 1} {
		m := newModel(t, protocol.Newest)
		m.create(TableOptions{TableLayout: layout})
		c, calls := m.client(firstKey, unlimited), 0
		for i := range 5 {
			table, err := c.Table(t.Context(), "t")
			m.must(err)
			before := m.calls
			_, _, err = table.Put(t.Context(), kv.Put{Key: fmt.Appendf(nil, "f%d/", i)})
			m.must(err)
			calls += m.calls - before
		}
		if calls != 5+reads {
			t.Errorf("with the layout %+v, 5 puts take %d calls, want %d", layout, calls, 5+reads)
		}
	}
}

func TestProtectedTableIsNotDeleted(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table, schema := m.create(byFirstPart), `{"format":1,"version":"v","key":{"partition":[{}]},"protected":true}`
	_, _, err := table.Raw().Put(t.Context(), kv.Put{Key: []byte(schemaRow), Value: []byte(schema)})
	m.must(err)
	if err := table.Drop(t.Context()); !errors.Is(err, ErrDeletionProtected) {
		t.Errorf("the deletion returns %v", err)
	}
	m.must(m.reopen().Raw().Drop(t.Context()))
}

func TestOnlyHarmlessWritesGoOnWhileTheSchemaCannotBeRead(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table := m.create(byFirstPart)
	_, _, err := table.Raw().Put(t.Context(), kv.Put{Key: []byte(schemaRow), Value: []byte(`{"format":1,"version":"v","key":{"partition":[{}]}}`)})
	m.must(err)
	shard := table.ShardOf([]byte(schemaRow))
	elsewhere := func(format string) (key []byte) {
		for i := 0; key == nil || table.ShardOf(key) == shard; i++ {
			key = fmt.Appendf(nil, format, i)
		}
		return key
	}
	down, refused, errDown := table.Keyspaces()[shard], 0, errors.New("no quorum")
	table, err = standIn(t, firstKey, func(keyspace []byte, k *conn.Call) conn.Outcome {
		if string(keyspace) == down {
			refused++
			return conn.Outcome{Err: tableError(errDown, "", "no quorum")}
		}
		return m.execute([32]byte{}, keyspace, k)
	}).Table(t.Context(), "t")
	m.must(err)

	for range 3 {
		_, _, err = table.Put(t.Context(), kv.Put{Key: elsewhere("item-%d/cart")})
		m.must(err)
	}
	if refused != 1 {
		t.Errorf("3 puts have waited %d times for the schema", refused)
	}
	item := kv.Put{Key: elsewhere("i%06dcGVu/")}
	for _, op := range []kv.Op{item, kv.Put{Key: elsewhere("xCOLOURID%06dcmVk/")}, kv.DeleteRange{Interval: kv.Prefix([]byte("i"))}} {
		if _, err := table.Execute(t.Context(), op); !errors.Is(err, errDown) || Unknown(err) {
			t.Errorf("%+v returns %v", op, err)
		}
	}
	down = ""
	if _, err := table.Execute(t.Context(), item); !errors.Is(err, ErrDynamoDBTable) {
		t.Errorf("after the outage, a put returns %v", err)
	}
	c, write := m.client(firstKey, unlimited), kv.Txn{Then: []kv.Op{item}}
	table, err = c.Table(t.Context(), "t")
	m.must(err)
	if _, err := c.Transact(t.Context(), c.Keyspace("other").Part(write), table.Part(write)); !errors.Is(err, ErrDynamoDBTable) {
		t.Errorf("a transaction across keyspaces returns %v", err)
	}
}
