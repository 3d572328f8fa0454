package multihost

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// A member that has just started may not have probed a node yet.
func TestMemberVouchesOnlyForANodeThatItHasHeard(t *testing.T) {
	node := &directory.Node{DownSince: 1}
	dir := &directory.Snapshot{Head: &directory.Head{}, Nodes: []*directory.Node{node}, Policy: new(directory.FirstPolicy(protocol.Newest))}
	p := &prober{env: &env{dir: &directory.Copy{Snapshot: dir}, clock: clock{wall: 1 << 40}}, nodes: make([]probed, 1), suspect: []int{0}, sweepAt: second}
	if all := p.opinions(); len(all) != 0 {
		t.Errorf("without a sign of life, the member states %+v", all)
	}
	p.heard(node)
	if all := p.opinions(); len(all) != 1 || all[0].Value[0] != byte(directory.Up) {
		t.Errorf("after a sign of life, the member states %+v", all)
	}
}
