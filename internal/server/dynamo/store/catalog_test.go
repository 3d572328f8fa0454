package store

import "testing"

// Otherwise keys that crowd one shard could be computed in advance, for all tables.
func TestEachTableHasItsOwnSalt(t *testing.T) {
	t.Parallel()
	d := newDoubt(t)
	_, err := d.healthy.Delete(t.Context(), "items")
	d.must(err)
	d.must(d.healthy.Create(t.Context(), definition()))
	next, err := d.healthy.Describe(t.Context(), "items")
	d.must(err)
	if next.Salt == d.table.Schema.Salt {
		t.Errorf("both tables have the salt %q", next.Salt)
	}
}

// One key visits the table, and another has it in its cache.
func TestDeletedTableLeavesTheRounds(t *testing.T) {
	t.Parallel()
	d := newDoubt(t)
	r := &rounds{stores: []*Store{d.connect(), d.healthy}}
	_, err := d.connect().Delete(t.Context(), "items")
	d.must(err)
	if round := r.plan(nil); len(round) != 1 {
		t.Fatalf("the round has %q", round)
	}
	r.ended(0, "items", visitTask, r.stores[0].visit(t.Context(), "items"))
	if round := r.plan(nil); len(round) != 0 {
		t.Errorf("the next round has %q", round)
	}
}
