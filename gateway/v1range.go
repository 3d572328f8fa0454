package gateway

import (
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// option reads a parameter that has one of two values, and reports whether it has the unusual one.
func (x *v1) option(name, usual, other string) (bool, error) {
	given := x.r.URL.Query().Get(name)
	if given != "" && given != usual && given != other {
		return false, bad("%s must be %s or %s", name, usual, other)
	}
	return given == other, nil
}

// cursor reads the position in a table at which to read, or from which to watch.
func (x *v1) cursor() (string, error) {
	q := x.r.URL.Query()
	if q.Get("cursor") != "" && (!q.Has("table") || q.Has("rev")) {
		return "", bad("cursor needs table, and excludes rev")
	}
	return q.Get("cursor"), nil
}

func (x *v1) rangeOp() (op kv.Range, err error) {
	op.KeysOnly = x.r.URL.Query().Get("values") == "no"
	if op.Interval, err = x.keys(); err != nil {
		return op, err
	}
	if op.Revision, err = x.number("rev"); err != nil {
		return op, err
	}
	if op.Limit, err = x.number("limit"); err != nil {
		return op, err
	}
	if op.NoCount, err = x.option("count", "yes", "no"); err != nil {
		return op, err
	}
	op.Descending, err = x.option("order", "ascend", "descend")
	return op, err
}

// list answers with at most one answer's pairs, and says where to go on.
func (x *v1) list() error {
	op, err := x.rangeOp()
	if err != nil {
		return err
	}
	cursor, err := x.cursor()
	if err != nil {
		return err
	}
	ctx, q := x.r.Context(), questionOf(x.who, "", op)
	merged := 0 // replies that are held while others are awaited
	table, isTable := x.store.(*client.Table)
	if isTable {
		merged, q.who, q.table = 2, x.tableLogin(), table.ID()+" "+cursor
	}
	page, _, err := x.g.pages.do(ctx, q, func() (page client.TablePage, _ error) {
		err := x.g.process.reads.run(ctx, merged, func() (err error) {
			if isTable {
				page, err = table.Page(ctx, op, cursor)
			} else {
				page.RangeReply, page.Revision, err = x.store.Range(ctx, op)
			}
			return err
		})
		return page, err
	})
	if err == nil {
		err = reserve(ctx, max(merged, 1)*pairsBytes(page.KVs, decodedPairBytes)+len(page.Cursor))
	}
	if err != nil {
		return err
	}
	x.w.Header().Set("Content-Type", "application/json")
	out := v1Writer{to: x.w}
	out.page(page, op)
	_ = out.flush() // fails only if the caller has gone
	return nil
}
