package multihost

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/placement"
)

func (r *rig) asked(id int) bool { return len(sentTo[*control.GetDirectory](r, id)) > 0 }

func TestASlowSourceHoldsOnlyOneDownload(t *testing.T) {
	r := runningRig(t, 4)
	r.tell(8, 0, &control.Hello{Version: 99})
	full := &control.DirectoryPage{Update: directory.Update{More: true, Rows: []directory.Row{{Value: make([]byte, directoryPageBytes)}}}}
	r.deliver(8, control.Packet{Nonce: r.follower.downloads.slots[0].nonce, Body: full}.Frame(rigCluster))
	r.tell(8, 0, &control.Hello{Version: 99})
	r.tell(9, 0, &control.Hello{Version: 2})
	r.expect(!r.asked(9), "a second download has started at once")
	for range pageTimeout {
		r.round(func() {})
	}
	r.expect(r.asked(9) && !r.asked(8), "the second download has not gone to the other node")
}

func TestAFailingSourceIsAskedEverMoreRarely(t *testing.T) {
	r, asked := runningRig(t, 4), 0
	for end := r.now + 10*second; r.now < end; {
		if r.tell(8, 0, &control.Hello{Version: 99}); r.asked(8) {
			asked++
			r.deliver(8, control.Packet{Nonce: r.follower.downloads.slots[0].nonce, Body: &control.DirectoryPage{}}.Frame(rigCluster))
		}
	}
	r.expect(asked >= 5 && asked <= 8, "a source that delivers nothing was asked %d times in 10 s", asked)
	r.tell(9, 0, &control.Hello{Version: 2})
	r.expect(r.asked(9), "the pause applies to another node")
}

func TestNodesOfALargeClusterMostlyPollTheirPeers(t *testing.T) {
	r, more := runningRig(t, 4), &directory.AddNodes{}
	for id := range smallCluster {
		more.Nodes = append(more.Nodes, directory.Identity{Node: placement.Node{Key: directorytest.Signer(100 + id).Public()}})
	}
	r.must(r.edit.Run(more))
	r.announce()
	peers, keepers := 0, 0
	for range 10 * peerPolls {
		if key := r.follower.nextSource().Key; r.source.Groups[1].Seats.Of(key) >= 0 {
			peers++
		} else if slices.Contains(r.source.Epoch.Config.Members, key) {
			keepers++
		}
	}
	r.expect(peers >= 10*(peerPolls-1) && keepers > 0, "%d polls went to peers, and %d to group 0", peers, keepers)
}
