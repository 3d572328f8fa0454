package store

import (
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
)

// The shard splits between the read of the missing item and the commit.
func TestNewItemIsWrittenAcrossASplit(t *testing.T) {
	t.Parallel()
	d := newDoubt(t)
	split := sync.OnceFunc(d.split)
	d.healthy.Pause = func(Step) { split() }
	row := d.put("new", time.Hour, nil)
	d.healthy.Pause = func(Step) {}
	if item, err := d.healthy.Get(t.Context(), Ref{d.table, row}, true); err != nil || item == nil {
		t.Errorf("the item is %v (%v)", item, err)
	}
	remove := func(*schema.Table, attr.Map) (attr.Map, error) { return nil, nil }
	_, err := d.healthy.Write(t.Context(), Change{Ref: Ref{d.table, row}, Apply: remove})
	d.must(err)
	d.put("new", time.Hour, nil)
}
