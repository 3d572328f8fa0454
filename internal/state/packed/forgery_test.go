package packed

import (
	"bytes"
	"errors"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/shape"
)

// leafOf stores a leaf with some keys in the given order, all with one value.
func leafOf(e *Editor, value byte, keys ...string) Ref {
	var entries []entry
	for _, key := range keys {
		row := Row{Key: []byte(key), Value: wire.Digest{value}, Length: 1}
		entries = append(entries, row.entry())
	}
	r := e.packer.pack(0, entries, nil)
	return e.store(r, e.packer.raw, nil)
}

// parentOf stores the parent of two nodes, of which the second begins at "m".
func parentOf(e *Editor, left, right Ref) Ref {
	r := e.packer.pack(left.Level+1, []entry{{Ref: left}, {Ref: right, key: []byte("m")}}, nil)
	return e.store(r, e.packer.raw, nil)
}

// A forger can write any node with a valid checksum, but cannot change the certified root.
func TestVerifyRefusesAForgedTree(t *testing.T) {
	e := newEditor()
	left, right := leafOf(e, 1, "a", "b", "c", "d"), leafOf(e, 1, "m", "n")
	if err := Verify(e.Nodes, parentOf(e, left, right)); err != nil {
		t.Fatalf("the true tree is refused: %v", err)
	}
	posingAs := func(claimed, stored Ref) Ref {
		claimed.Address = stored.Address
		return claimed
	}
	miscounted := left
	miscounted.Rows++
	raw := bytes.Clone(must(e.Nodes.Read(left.Address, nil)))
	raw[len(raw)-len("abcd")-1] ^= 1 // in the stored digest of the four rows, which an edit would reuse
	for name, root := range map[string]Ref{
		"other values":               posingAs(left, leafOf(e, 2, "a", "b", "c", "d")),
		"another key":                posingAs(left, leafOf(e, 1, "a", "b", "c", "e")),
		"a false number of rows":     miscounted,
		"a false digest of a group":  e.store(left, raw, nil),
		"keys out of order":          leafOf(e, 1, "b", "a"),
		"a repeated key":             leafOf(e, 1, "a", "b", "b"),
		"a true root, a forged leaf": parentOf(e, left, posingAs(right, leafOf(e, 2, "m", "n"))),
	} {
		if err := Verify(e.Nodes, root); !errors.Is(err, rowstore.ErrCorrupt) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

type countedReads struct {
	rowstore.Nodes
	reads int
}

func (c *countedReads) Read(a rowstore.Address, scratch *[]byte) ([]byte, error) {
	c.reads++
	return c.Nodes.Read(a, scratch)
}

// A read allocates the size that the reference claims, and a descent recurses once for each level.
func TestReferenceBeyondTheLimitsIsNotRead(t *testing.T) {
	e := newEditor()
	large, deep := leafOf(e, 1, "a"), leafOf(e, 1, "a")
	large.Address.Size, deep.Level = maxNode+1, shape.MaxLevel+1
	for _, r := range []Ref{large, deep} {
		nodes := &countedReads{Nodes: e.Nodes}
		if err := Verify(nodes, r); !errors.Is(err, rowstore.ErrCorrupt) || nodes.reads > 0 {
			t.Errorf("%d bytes at level %d: got %v after %d reads", r.Address.Size, r.Level, err, nodes.reads)
		}
	}
}

func TestAssemblerRefusesAnOutlineOfNoTree(t *testing.T) {
	row := func(key string) Row { return Row{Key: []byte(key), Length: 1} }
	for name, outline := range map[string]func(*Assembler){
		"a long key":        func(a *Assembler) { a.Add(Row{Key: make([]byte, shape.MaxKey+1)}) },
		"a long value":      func(a *Assembler) { a.Add(Row{Key: []byte("a"), Length: numberMask}) },
		"a separator first": func(a *Assembler) { a.Separate([]byte("a"), 1); a.Add(row("a")) },
		"a separator last":  func(a *Assembler) { a.Add(row("a")); a.Separate([]byte("b"), 1) },
		"an overfull leaf": func(a *Assembler) {
			for i := range shape.MaxEntries + 1 {
				a.Add(row(string([]byte{byte(i >> 8), byte(i)})))
			}
		},
		"an empty leaf": func(a *Assembler) {
			a.Add(row("a"))
			a.Separate([]byte("b"), 1)
			a.Separate([]byte("c"), 1)
			a.Add(row("c"))
		},
	} {
		a := Assembler{Editor: newEditor()}
		outline(&a)
		if root := a.Finish(); !errors.Is(a.Editor.Err, errOutline) || root != (Ref{}) {
			t.Errorf("%s: got %v and a tree of %d rows", name, a.Editor.Err, root.Rows)
		}
	}
}
