package health

import (
	"fmt"
	"testing"
)

func TestFoldTables(t *testing.T) {
	const home = "shop/tables/orders/"
	var got []string
	for _, k := range FoldTables([]Keyspace{{Name: home + "abcdefghijkl-0", Group: 3, Bytes: 10}, {Name: "shop/tables", Group: 1, Bytes: 1}, {Name: home, Group: 2, Bytes: 2},
		{Name: home + "abcdefghijkl.qrstuvw", Group: 3, Bytes: 20}, {Name: home + "notes", Group: 4, Bytes: 5}}) {
		got = append(got, fmt.Sprintln(k.Name, k.Group, k.Bytes, k.Keyspaces, k.Groups))
	}
	if want := fmt.Sprint([]string{home + " 2 32 3 [2 3]\n", "shop/tables 1 1 0 []\n", home + "notes 4 5 0 []\n"}); fmt.Sprint(got) != want {
		t.Errorf("got %q", got)
	}
}
