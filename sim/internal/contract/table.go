package contract

import (
	"bytes"
	"slices"
)

type row struct{ key, value []byte }

// table is the rows of a keyspace in ascending order. It never changes, so old states stay valid.
type table []row

func (t table) find(key []byte) (at int, found bool) {
	return slices.BinarySearchFunc(t, key, func(r row, key []byte) int { return bytes.Compare(r.key, key) })
}

// Get implements store.
func (t table) Get(key []byte) ([]byte, bool) {
	if at, found := t.find(key); found {
		return t[at].value, true
	}
	return nil, false
}

// size is the bytes of all keys and values.
func (t table) size() (n int) {
	for _, r := range t {
		n += len(r.key) + len(r.value)
	}
	return n
}

func (t table) equal(other table) bool {
	return slices.EqualFunc(t, other, func(a, b row) bool { return bytes.Equal(a.key, b.key) && bytes.Equal(a.value, b.value) })
}

// draft is a table that is copied at its first write. It keeps the slices that it is given.
type draft struct {
	table
	copied bool
}

func (d *draft) own() {
	if !d.copied {
		d.table, d.copied = append(make(table, 0, len(d.table)+4), d.table...), true
	}
}

// Set implements store.
func (d *draft) Set(key, value []byte) {
	d.own()
	if at, found := d.find(key); found {
		d.table[at].value = value
	} else {
		d.table = slices.Insert(d.table, at, row{key, value})
	}
}

// Delete implements store.
func (d *draft) Delete(key []byte) {
	if at, found := d.find(key); found {
		d.own()
		d.table = slices.Delete(d.table, at, at+1)
	}
}

// Scan implements store. It seeks each row anew, so that it goes on after a write as a replica's does.
func (d *draft) Scan(lo, hi []byte, yield func(key, value []byte) bool) {
	for at, _ := d.find(lo); at < len(d.table); {
		r := d.table[at]
		if hi != nil && bytes.Compare(r.key, hi) >= 0 || !yield(r.key, r.value) {
			return
		}
		var found bool
		if at, found = d.find(r.key); found {
			at++
		}
	}
}

// ScanBack implements store.
func (d *draft) ScanBack(lo, hi []byte, yield func(key, value []byte) bool) {
	end := len(d.table)
	if hi != nil {
		end, _ = d.find(hi)
	}
	for end > 0 {
		r := d.table[end-1]
		if bytes.Compare(r.key, lo) < 0 || !yield(r.key, r.value) {
			return
		}
		end, _ = d.find(r.key)
	}
}
