package restore

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func TestOneMemberCannotVetoForLackOfSpace(t *testing.T) {
	reports := map[rune]*control.Vitals{
		'+': {DiskBytes: 1 << 30, DiskFreeBytes: 500 << 20},
		'-': {DiskBytes: 1 << 30, DiskFreeBytes: 200 << 20},
		'F': {DiskFull: true},
		'?': {}, // its file system reports no size
	}
	for members, refused := range map[string]bool{"++++": false, "+++F": false, "????": false, "++--": true, "++F ": true, "FFFF": true,
		"++++  ": false, "++++F ": false, "++++--": true, "+++F  ": true} {
		var vitals []*control.Vitals
		var ids []int
		needs := map[int]int64{}
		for id, kind := range members {
			vitals, ids, needs[id] = append(vitals, reports[kind]), append(ids, id), 100<<20
		}
		if err := judgeSpace(0, ids, needs, vitals); (err != nil) != refused {
			t.Errorf("%q: %v", members, err)
		}
	}
}

func TestUsableSpaceIsWhatANodeAccepts(t *testing.T) {
	for _, total := range []int64{1 << 30, 3 << 30} {
		const free = 200 << 20
		disk := vfs.NewMem()
		disk.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: free, TotalBytes: uint64(total)})
		room, err := storage.NewRoom(disk, "/")
		if err == nil {
			_, err = room.Look()
		}
		if err != nil {
			t.Fatal(err)
		}
		want, _ := room.Left()
		if got := usableBytes(&control.Vitals{DiskFreeBytes: free, DiskBytes: total}); got != want {
			t.Errorf("%d of %d bytes are usable, want %d", got, total, want)
		}
	}
}

func TestKeysAreComparedToTheLastPage(t *testing.T) {
	for keys, size := range map[int]int{20_000: 1, 12: 1 << 20} {
		a, b := storage.NewMemRows(), storage.NewMemRows()
		put := func(rows machine.Rows, key, size int) {
			kv.Machine{}.Execute(rows, machine.Call{Protocol: protocol.Newest, Op: kv.Put{Key: fmt.Appendf(nil, "%05d", key), Value: make([]byte, size)}.Encode()})
		}
		for key := range keys {
			put(a, key, size)
			put(b, key, size)
		}
		for _, c := range []struct {
			key, size int
			same      bool
		}{{keys - 1, 0, false}, {keys - 1, size, true}, {keys, size, false}} {
			if put(b, c.key, c.size); sameKeys(t.Context(), a, b) != c.same {
				t.Errorf("with %d keys, want %+v", keys, c)
			}
		}
	}
}

func TestOnlyKeptAccessNeedsTheDownload(t *testing.T) {
	if err := judgeDownload(50<<30, 100<<30); err != nil {
		t.Error(err)
	}
	saved := storage.NewMemRows()
	kv.Machine{}.Execute(saved, machine.Call{Protocol: protocol.Newest, Op: kv.Access{Do: kv.UserAdd, User: "ann"}.Encode()})
	for _, c := range []struct {
		gib, freeGiB int64
		keep         bool
		rights       string
	}{{51, 100, false, `user "ann"`}, {1, 1, false, `user "ann"`}, {1, 1, true, ""}} {
		p := preparation{keyspaceRestore: &keyspaceRestore{plan: restorePlan{bytes: 1 << 30, keyspaces: []*plannedKeyspace{{saved: saved}}}}}
		p.KeepAccess, p.RestoreAccess = c.keep, !c.keep
		err := p.listAllRights(t.Context(), judgeDownload(c.gib<<30, c.freeGiB<<30))
		if (err != nil) != c.keep || p.compared.rights() != c.rights || p.compared.sameKeys || (p.result.Uncompared != nil) != (c.rights != "") {
			t.Errorf("%+v: %+v, %v", c, p.compared, err)
		}
	}
}

func TestAccessHashCoversLoginsButNotTokens(t *testing.T) {
	for key, covered := range map[[3]byte]bool{{tagRules, rulesUser, 'b'}: true, {tagLogin, 1, 'b'}: true, {tagRules, rulesToken}: false} {
		rows := storage.NewMemRows()
		rows.Set([]byte{tagRules, rulesUser, 'a'}, nil)
		rows.Set([]byte{tagLogin, 1, 'a'}, nil)
		before := hashAccess(rows)
		if rows.Set(key[:], nil); (hashAccess(rows) != before) != covered {
			t.Errorf("row %x: want covered = %t", key, covered)
		}
	}
}
