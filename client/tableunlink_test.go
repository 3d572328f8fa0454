package client

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

// unlinkTable returns the only unlinked table, which has the key "a/1".
func unlinkTable(t *testing.T) (*model, *Client, UnlinkedTable) {
	m := newModel(t, protocol.Newest)
	table, c := m.create(byFirstPart), m.client(firstKey, unlimited)
	_, _, err := table.Put(t.Context(), kv.Put{Key: []byte("a/1")})
	m.must(err)
	m.must(c.ControlPlane().Unlink(t.Context(), table, time.Unix(1, 0)))
	unlinked, err := c.ControlPlane().Unlinked(t.Context(), "")
	if err != nil || len(unlinked) != 1 {
		t.Fatalf("%d tables are unlinked: %v", len(unlinked), err)
	}
	return m, c, unlinked[0]
}

func TestInvalidEntriesAreNoUnlinkedTables(t *testing.T) {
	m, c, u := unlinkTable(t)
	for key, value := range map[string]string{
		"t/deleted/text":       "no JSON",
		"t/deleted/long":       string(u.pair.Value) + strings.Repeat(" ", 2048),
		"t/deleted/descriptor": `{"descriptor":{},"until":1}`,
		"no name!/deleted/id":  string(u.pair.Value),
	} {
		_, _, err := c.tableIndex().Put(t.Context(), kv.Put{Key: []byte(key), Value: []byte(value)})
		m.must(err)
		if unlinked, err := c.ControlPlane().Unlinked(t.Context(), ""); err != nil || len(unlinked) != 1 {
			t.Fatalf("with the entry %q, %d tables are unlinked: %v", key, len(unlinked), err)
		}
	}
}

// A table that is restored and unlinked again writes its entry again, with a later time for its purge.
func TestPurgeSparesATableThatWasUnlinkedAgain(t *testing.T) {
	m, c, u := unlinkTable(t)
	_, _, err := c.tableIndex().Put(t.Context(), kv.Put{Key: u.pair.Key, Value: u.pair.Value})
	m.must(err)
	if err := c.ControlPlane().Purge(t.Context(), u); !errors.Is(err, ErrConflict) {
		t.Errorf("the purge returns %v", err)
	}
	if _, found, err := u.Rows.Get(t.Context(), []byte("a/1")); err != nil || !found {
		t.Errorf("its key is found: %t, %v", found, err)
	}
}
