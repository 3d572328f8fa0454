package client

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/shard"
)

func TestCursorsFollowSplits(t *testing.T) {
	d := descriptor{growingFormat, "abcdefghijkl", TableLayout{Shards: 2}}
	root := shard.Place{Root: 1}
	c := d.decodeCursor("abcdefghijkl.5.7") // as the first release with tables wrote them
	if c.next(root.Child(1).Child(0)) != 7 {
		t.Errorf("a descendant does not inherit from %v", c)
	}
	c = c.with(root.Child(1).Child(0), 9).with(shard.Place{}.Child(0).Child(0), 6)
	if text := c.encode(d.ID); text != "abcdefghijkl.--6.5.5.-7.-9.7" || d.decodeCursor(text).encode(d.ID) != text {
		t.Errorf("the cursor is %s", text)
	}
	if c.next(root) != 0 || c.next(root.Child(0).Child(1)) != 7 || c.next(root.Child(1).Child(0).Child(1)) != 9 {
		t.Errorf("%v gives the wrong revisions", c)
	}
	deepest := "abcdefghijkl.1." + strings.Repeat("-", shard.MaxDepth) + "1" + strings.Repeat(".1", shard.MaxDepth)
	if d.decodeCursor(deepest).encode(d.ID) != deepest {
		t.Error("the deepest cursor is refused")
	}
	for _, text := range []string{"", "abcdefghijkl", "abcdefghijkl.5", "abcdefghijkl.5.7.9", "abcdefghijkl.-5.7", "abcdefghijkl.5.-", "abcdefghijkl.5.+7", "bbcdefghijkl.5.7",
		"abcdefghijkl.5." + strings.Repeat("0", maxCursor), strings.Replace(deepest, "-", "--", 1) + ".1"} {
		if c := d.decodeCursor(text); c != nil {
			t.Errorf("%.80q decodes as %v", text, c)
		}
	}
}
