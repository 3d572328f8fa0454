package scalesim

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Shard is a modelled shard of a growing table.
type Shard struct {
	Keyspace
	Parts int64           // it has one of so many equal parts of its table's routes
	Hot   directory.Usage // the part of its usage that belongs to one route, which no split divides
}

// shardModel is what a Cluster knows of a shard beyond its Keyspace.
type shardModel struct {
	parts int64
	hot   directory.Usage
	held  bool
}

// StoreShards is Store for the shards of tables, whose other routes are many and equal.
func (c *Cluster) StoreShards(shards ...Shard) {
	var keyspaces []Keyspace
	c.shards = map[uint64]shardModel{}
	for _, x := range shards {
		keyspaces, c.shards[x.Position] = append(keyspaces, x.Keyspace), shardModel{parts: x.Parts, hot: x.Hot}
	}
	c.Store(keyspaces)
}

// Shards returns the number of shards that serve keys.
func (c *Cluster) Shards() int { return len(c.shards) }

func (c *Cluster) reportShard(r *directory.LoadReport, k Keyspace) {
	if x, ok := c.shards[k.Position]; ok {
		r.AddShard(directory.Shard{Key: directory.ShardKey(k.Position << 32), Usage: k.Usage, Parts: x.parts, Held: x.held})
	}
}

// split carries out a group's split, if it has one.
func (c *Cluster) split(g *directory.Group) {
	orders, _ := g.Splitting()
	if len(orders) == 0 || orders.Cancelled() {
		return
	}
	c.keyspaces, c.shards = slices.Clone(c.keyspaces), maps.Clone(c.shards) // a Clone shares them
	for _, order := range orders {
		at, found := c.find(order.Key.Position())
		if !found { // the model of a real cluster has its orders, but not its shards
			continue
		}
		whole, x, leaves := c.keyspaces[at], c.shards[order.Key.Position()], int64(1)<<order.Levels
		c.keyspaces, c.SplitBytes = slices.Delete(c.keyspaces, at, at+1), c.SplitBytes+whole.Bytes*int64(len(g.Seats.Nodes))
		delete(c.shards, whole.Position)
		even := directory.Usage{Bytes: (whole.Bytes - x.hot.Bytes) / leaves, Load: (whole.Load - x.hot.Load) / leaves}
		for attempt, hot := uint64(0), x.hot; leaves > 0; attempt++ {
			leaf := Keyspace{positionIn(g.Ranges, whole.Position, attempt), even.Plus(hot)}
			if at, taken := c.find(leaf.Position); !taken {
				c.keyspaces = slices.Insert(c.keyspaces, at, leaf)
				c.shards[leaf.Position] = shardModel{x.parts << order.Levels, hot, leaf.Bytes >= whole.Bytes-whole.Bytes/8}
				leaves, hot = leaves-1, directory.Usage{}
			}
		}
	}
}

func (c *Cluster) find(position uint64) (at int, found bool) {
	return slices.BinarySearchFunc(c.keyspaces, position, func(k Keyspace, p uint64) int { return cmp.Compare(k.Position, p) })
}

// positionIn returns a position of some ranges that follows from two numbers, as a name's would.
func positionIn(ranges directory.Ranges, a, b uint64) uint64 {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, a), b))
	offset := binary.BigEndian.Uint64(sum[:]) % ranges.Size()
	for offset >= ranges[0].Hi-ranges[0].Lo {
		offset, ranges = offset-(ranges[0].Hi-ranges[0].Lo), ranges[1:]
	}
	return ranges[0].Lo + offset
}
