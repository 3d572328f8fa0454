package memory

import (
	"testing"
	"testing/fstest"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

func TestBudgetRespectsTheCgroup(t *testing.T) {
	const gib = "1073741824\n"
	for name, c := range map[string]struct {
		cgroup, file, limit string
		requested, want     Budget
	}{
		"no cgroup":         {"", "x", "", 0, Default},
		"no limit":          {"0::/\n", "memory.max", "max\n", 8 << 30, 8 << 30},
		"container":         {"0::/\n", "memory.max", gib, 0, 768 << 20},
		"a parent's limit":  {"0::/a/b\n", "a/memory.high", gib, 8 << 30, 768 << 20},
		"a sibling's limit": {"0::/a/b\n", "a/c/memory.max", gib, 0, Default},
		"below the limit":   {"0::/a\n", "a/memory.max", gib, 256 << 20, 256 << 20},
		"version 1":         {"5:cpu:/x\n4:memory:/docker/1\n", "memory/memory.limit_in_bytes", gib, 0, 768 << 20},
		"tiny limit":        {"0::/\n", "memory.max", "1000", 0, Min},
		"too small":         {"", "x", "", 512, 0},
		"negative":          {"", "x", "", -1, 0},
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(c.cgroup)}, "sys/fs/cgroup/" + c.file: {Data: []byte(c.limit)}}
		if got, err := resolve(c.requested, root); got != c.want || (err != nil) != (c.want == 0) {
			t.Errorf("%s: got %s, %v; want %s", name, got, err, c.want)
		}
	}
}

// The runtime exceeds its soft limit during a collection, so a limit of the whole budget would not keep to it.
func TestHeapLeavesRoomForACollection(t *testing.T) {
	for _, b := range []Budget{Min, Default} {
		if room := int64(b) - b.Heap(); room < int64(b)/8 || room > int64(b)/8+b.BlockCache() {
			t.Errorf("the heap limit leaves %d bytes of a budget of %s", room, b)
		}
	}
}

// The collector needs room between the live heap and its limit, or it overshoots that limit.
func TestFullCachesLeaveRoomForTheCollector(t *testing.T) {
	const requests = 40 << 20 // since the last stable checkpoint, under bulk writes
	for _, b := range []Budget{Min, 256 << 20, Default, 64 << 30} {
		buffers := int64(b.WriteBuffers(1))
		rowCaches, archive := buffers/8*7, max(buffers, requests)
		live := b.BlockCache() + b.NodeCache() + b.SignatureTables() + buffers + rowCaches + archive
		if limit := int64(b) / 4 * 3; live > limit {
			t.Errorf("with a budget of %s, full caches take %d MiB; want at most %d", b, live>>20, limit>>20)
		}
	}
}

func FuzzParse(f *testing.F) {
	sizes := map[string]int64{"512MiB": 512 << 20, "1.5Gi": 3 << 29, "2 gb": 2e9, "4096": 4096, "": 0, "0": 0, "-1G": 0, "GiB": 0, "1e9": 0, "50%": 0, "9999999999TiB": 0}
	for text := range sizes {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		allocs.Decoder(t, allocs.Default, text, func(s string) { _, _ = Parse(s) })
		got, err := Parse(text)
		if want, known := sizes[text]; known && got != want || (err == nil) != (got > 0) {
			t.Errorf("%q: got %d, %v", text, got, err)
		}
	})
}
