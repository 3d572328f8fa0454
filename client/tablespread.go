package client

import (
	"crypto/rand"
	"maps"
	"strings"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/shard"
)

// spreadAttempts is how many IDs are tried for one number of shards. About one in 11 fits a new
// cluster of 16 nodes, and one in 114 fits one of 32.
const spreadAttempts = 4096

func newTableID() string { return strings.ToLower(rand.Text()[:shard.IDLength]) }

// chooseShards sets the default number of shards. Only a list of all groups shows how they load the nodes.
func (d *descriptor) chooseShards(home string, groups []conn.Owner, all bool) {
	d.Shards = min(max(len(groups), 1), DefaultShards)
	if all {
		d.useFewerShards(home, groups)
	}
}

// useFewerShards looks for the fewest shards that give each node the same part of the table as one
// shard in every group would. A node is in several groups, and each one that is busy costs it slots
// and checkpoints. The ID decides which groups own the shards. If none fits, d stays as it is.
func (d *descriptor) useFewerShards(home string, groups []conn.Owner) {
	for shards := 1; shards < d.Shards; shards++ {
		want, ok := evenShares(groups, shards)
		if !ok {
			continue
		}
		for range spreadAttempts {
			t := shard.Table{Home: home, ID: newTableID(), Roots: shards}
			if maps.Equal(shardsByNode(groups, &t), want) {
				d.ID, d.Shards = t.ID, shards
				return
			}
		}
	}
}

// evenShares returns how many of so many shards each node should hold, if those are whole numbers.
func evenShares(groups []conn.Owner, shards int) (shares map[auth.PublicKey]int, ok bool) {
	shares = map[auth.PublicKey]int{}
	for _, g := range groups {
		for _, node := range g.Members {
			shares[node] += shards
		}
	}
	for node, sum := range shares {
		if sum%len(groups) != 0 {
			return nil, false
		}
		shares[node] = sum / len(groups)
	}
	return shares, true
}

func shardsByNode(groups []conn.Owner, t *shard.Table) map[auth.PublicKey]int {
	held := map[auth.PublicKey]int{}
	for _, name := range t.RootNames() {
		if g := conn.OwnerOf(groups, name); g != nil {
			for _, node := range g.Members {
				held[node]++
			}
		}
	}
	return held
}
