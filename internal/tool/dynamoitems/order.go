package dynamoitems

import (
	"bytes"
	"context"
	"encoding/json"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
)

// An export that is loaded after a newer one brings old items back, and one that is left out loses its changes. A second
// full export keeps the items that were deleted since the first. None of that shows in the items, so the table keeps the
// times of its exports. They are in a task's row, which gateways ignore, and which a restore takes back with the items.

var _, markRow = schema.Task("import")

// period is the changes that an export has.
type period struct {
	source   string    // the table of which it is
	from, to time.Time // from is zero for a full export, and to if the manifest has no time
}

// mark says how far the exports of one source are loaded. Its JSON is a stored format.
type mark struct {
	Source   string    `json:"source"`
	Begun    time.Time `json:"begun"`    // no loaded item is from a later time
	Complete time.Time `json:"complete"` // no earlier change is missing
}

func decodeMark(value []byte) (m mark) {
	if json.Unmarshal(value, &m) != nil {
		return mark{}
	}
	return m
}

// follows reports whether the table has had an export of the same source.
func (p period) follows(m mark) bool {
	return m.Source == p.source && !m.Begun.IsZero() && !p.to.IsZero()
}

func (p period) check(m mark) error {
	const anyway = "; to load this one anyway, add --any-order"
	text := func(t time.Time) string { return t.Format(time.RFC3339Nano) }
	switch {
	case !p.follows(m):
	case p.to.Before(m.Begun):
		return advice.Refuse("load only later exports"+anyway, "the export ends at %s, and the table has had one that ends at %s, so old items would come back; nothing was loaded", text(p.to), text(m.Begun))
	case p.from.IsZero() && p.to.After(m.Begun):
		return advice.Refuse("load it into a new table, or load incremental exports"+anyway,
			"this is a full export of %s, and the table has had one that ends at %s, so the items that were deleted in between would stay; nothing was loaded",
			text(p.to), text(m.Begun))
	case p.from.After(m.Complete) && m.Complete.Before(m.Begun):
		return advice.Refuse("finish that load first"+anyway, "the load of the export that ends at %s is unfinished; nothing was loaded", text(m.Begun))
	case p.from.After(m.Complete):
		return advice.Refuse("load the exports in between first"+anyway, "the export begins at %s, and the table has the changes only up to %s; nothing was loaded", text(p.from), text(m.Complete))
	}
	return nil
}

// CheckOrder refuses an export that is older than one that the table has had, would leave a gap after it, or is a
// later full one.
func (e *Export) CheckOrder(ctx context.Context, rows *client.Table) error {
	pair, _, err := rows.Get(ctx, markRow)
	if err != nil {
		return err
	}
	return e.period.check(decodeMark(pair.Value))
}

// Begin precedes the first write of the export's items. Unless anyOrder is set, it refuses what CheckOrder does.
func (e *Export) Begin(ctx context.Context, rows *client.Table, anyOrder bool) error {
	return e.updateMark(ctx, rows, func(m *mark) error {
		if anyOrder || !e.period.follows(*m) {
			*m = mark{Source: e.period.source, Complete: e.period.from}
		}
		err := e.period.check(*m)
		m.Begun = e.period.to
		return err
	})
}

// Finish follows the last write of the export's items.
func (e *Export) Finish(ctx context.Context, rows *client.Table) error {
	return e.updateMark(ctx, rows, func(m *mark) error {
		if e.period.follows(*m) && m.Begun.Equal(e.period.to) {
			m.Complete = e.period.to
		}
		return nil
	})
}

func (e *Export) updateMark(ctx context.Context, rows *client.Table, change func(*mark) error) error {
	if e.period.to.IsZero() {
		return nil
	}
	return rows.Raw().Update(ctx, func(tx *client.Tx) error {
		old, _, err := tx.Get(markRow)
		if err != nil {
			return err
		}
		m := decodeMark(old)
		if err := change(&m); err != nil {
			return err
		}
		value, err := json.Marshal(m)
		if err == nil && !bytes.Equal(value, old) {
			tx.Put(markRow, value)
		}
		return err
	})
}
