package node

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testport"
)

// TestAddresses: a node listens, and is reached, where its operator says and not
// where the genesis does.
func TestAddresses(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4)
	var err error
	moved := map[int]string{1: testport.Address(t)}
	for id := range 3 { // of four: without node 1 nothing is ordered
		if c.nodes[id], err = Start(Options{Dir: c.dirs[id], Addresses: moved}); err != nil {
			t.Fatal(err)
		}
		n := c.nodes[id]
		t.Cleanup(func() { n.Stop(); n.Wait() }) // before its folder goes
	}
	s := c.open()
	s.put("where", "elsewhere")
	if got := s.get("where"); got != "elsewhere" {
		t.Errorf("read %q", got)
	}
	if _, err := Start(Options{Dir: c.dirs[3], Addresses: map[int]string{4: "127.0.0.1:1"}}); err == nil || !strings.Contains(err.Error(), "has 4 nodes") {
		t.Errorf("an address of no node: %v", err)
	}
}
