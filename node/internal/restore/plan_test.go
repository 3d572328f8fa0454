package restore

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// memoryBackup has the rows of keyspaces by name.
type memoryBackup map[string]*storage.MemRows

func (b memoryBackup) keyspace(name string) *storage.MemRows {
	if b[name] == nil {
		b[name] = storage.NewMemRows()
	}
	return b[name]
}

func (b memoryBackup) rows(name string) (machine.Rows, bool, error) {
	exists := b[name] != nil
	return b.keyspace(name), exists, nil
}

func newPlan(t *testing.T) *restorePlan {
	spool, err := os.Create(filepath.Join(t.TempDir(), "pages"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = spool.Close() })
	return &restorePlan{spool: spool}
}

// loaded returns the rows that a replica would get for each keyspace, after the checks that it makes.
func loaded(t *testing.T, p *restorePlan) map[string]map[string][]byte {
	all := map[string]map[string][]byte{}
	for _, k := range p.keyspaces {
		all[k.name] = map[string][]byte{}
		for i, planned := range k.pages {
			var page control.RestorePage
			raw, err := p.read(planned)
			if err != nil || codec.Decode(raw, &page) != nil || control.PageLink(sha256.Sum256(raw), k.link(uint64(i+1))) != k.link(uint64(i)) {
				t.Fatalf("page %d of %s would be refused: %v", i, k.name, err)
			}
			for at, row := range page {
				if all[k.name][string(row.Key)] = append(all[k.name][string(row.Key)], row.Value...); row.Continued && at != len(page)-1 {
					t.Fatalf("a row of page %d goes on within it", i)
				}
			}
		}
	}
	return all
}

func TestRowsOfAnySizeFitInPages(t *testing.T) {
	b, p, want := memoryBackup{}, newPlan(t), map[string][]byte{}
	for i, size := range []int{0, 1, control.RestorePageBytes - 100, control.RestorePageBytes, control.RestorePageBytes + 1, 3 << 19, 7, 100 << 10, 100 << 10} {
		key := fmt.Sprint("row", i) + string(make([]byte, i%2*(control.MaxRestoreKey-4)))
		want[key] = bytes.Repeat([]byte{byte(i)}, size)
		b.keyspace("shop").Set([]byte(key), want[key])
	}
	if err := p.addKeyspace(t.Context(), b.rows, "shop", "copy"); err != nil {
		t.Fatal(err)
	}
	got := loaded(t, p)["copy"]
	for key, value := range want {
		if have, ok := got[key]; !ok || !bytes.Equal(have, value) {
			t.Errorf("%.4s has %d bytes, want %d", key, len(have), len(value))
		}
	}
	if slices.ContainsFunc(p.keyspaces[0].pages, func(page plannedPage) bool { return page.size > pageBytes }) {
		t.Error("a page is too large")
	}
}

func TestRenamedTableKeepsTheTreeOfItsShards(t *testing.T) {
	table := shard.Table{Home: "shop/tables/orders/", ID: "abcdefghijkl", Roots: 3}
	b, p := memoryBackup{}, newPlan(t)
	kv.Machine{}.Execute(b.keyspace(table.Home), machine.Call{Protocol: protocol.Newest,
		Op: kv.Put{Key: []byte("descriptor"), Value: []byte(`{"format":2,"id":"abcdefghijkl","shards":3}`)}.Encode()})
	var grow func(name string, h shard.Header)
	grow = func(name string, h shard.Header) {
		for side := 0; side < 2 && h.Depth < h.Root; side++ { // root i is i levels deep
			h.Children[side] = h.ChildName(h.Child(side), 0)
			grow(h.Children[side], h.Half(side))
		}
		b.keyspace(name).Set(headerKey, h.Encode())
		b.keyspace(name).Set([]byte("place"), []byte(h.String()))
	}
	for root, name := range table.RootNames() {
		grow(name, shard.Header{Table: table, Place: shard.Place{Root: root}})
	}
	table.Home = "shop/tables/copy/"
	if err := p.addTable(t.Context(), b.rows, "shop/tables/orders/", table.Home); err != nil {
		t.Fatal(err)
	}
	got, reached := loaded(t, p), table.RootNames()
	for i := 0; i < len(reached); i++ {
		h, ok := shard.Decode(got[reached[i]][string(headerKey)])
		if !ok || h.Table != table || string(got[reached[i]]["place"]) != h.String() || i < table.Roots && h.Root != i {
			t.Fatalf("%s has the header %+v", reached[i], h)
		}
		if h.IsPointer() {
			reached = slices.Concat(reached, h.Children[:])
		}
	}
	if len(reached) != 1+3+7 || len(got) != 1+len(reached) || p.keyspaces[0].name != table.Home {
		t.Errorf("%d keyspaces are planned, and %v are reachable", len(got), reached)
	}
}

func TestRestoreLeavesOutVacancies(t *testing.T) {
	b, p, all := memoryBackup{}, newPlan(t), kv.Prefix([]byte("k"))
	do := func(keyspace string, op kv.Op) []byte {
		return kv.Machine{}.Execute(b.keyspace(keyspace), machine.Call{Protocol: protocol.Newest, Op: op.Encode()})
	}
	for i := range 100 {
		do("saved", kv.Put{Key: fmt.Append(nil, "k", i)})
	}
	do("saved", kv.DeleteRange{Interval: all})
	if err := p.add(t.Context(), "target", b.keyspace("saved"), nil); err != nil {
		t.Fatal(err)
	}
	_, saved := b.keyspace("saved").Get(vacancyMarker)
	if _, planned := loaded(t, p)["target"][string(vacancyMarker)]; !saved || planned {
		t.Errorf("the backup has vacancies: %t; the plan has them: %t", saved, planned)
	}
}

func TestCustomMachineKeepsRowsThatLookLikeVacancies(t *testing.T) {
	rows, p := storage.NewMemRows(), newPlan(t)
	rows.Set([]byte("=\x00"), nil)
	rows.Set([]byte("=total"), []byte("7"))
	p.kind = machineid.Custom
	if err := p.add(t.Context(), "target", rows, nil); err != nil || len(loaded(t, p)["target"]) != 2 {
		t.Errorf("the restore has the rows %q, %v", loaded(t, p)["target"], err)
	}
}
