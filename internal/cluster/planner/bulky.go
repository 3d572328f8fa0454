package planner

// bulkyBytes is about what a new member copies in a minute.
const bulkyBytes = 4 << 30

// bulky reports whether a group with more bytes would be too large for a cheap repair. A new table
// may lie in so few groups that each has all the data of its nodes. Those are then in balance, but a
// single node would have to copy and store all that a failed one held.
func (g *group) bulky(s *scale, more int64) bool {
	bytes := g.usage.Bytes + more
	return bytes > max(s.partOfGroup(3, 2)[0], s.splitFloor.Bytes) && (bytes > bulkyBytes || g.vouches((*node).filling))
}

// filling reports whether a node will soon be unable to take another's data, or to split its only shard.
func (n *node) filling() bool { return !n.willHaveRoom(2 * n.bytes()) }

// spreads reports whether a group should give bytes away even if its nodes are in balance.
func (x gauge) spreads(g *group, s *scale) bool {
	return x.figure == 0 && g.hasShards() && g.bulky(s, 0)
}

// gathers reports whether moving some bytes would undo such a move.
func (t *transfer) gathers(s *scale, bytes int64) bool {
	return bytes > 0 && t.target.usage.Bytes+bytes > t.source.usage.Bytes && (t.source.hasShards() || t.target.hasShards()) && t.target.bulky(s, bytes)
}
