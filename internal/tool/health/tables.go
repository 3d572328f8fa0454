package health

import (
	"cmp"
	"context"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/kv"
)

// FoldTables replaces the keyspaces of each table with one entry, which has the name of the
// keyspace of its descriptor. The order is that of first appearance.
//
// The entry's Bytes is the size of the table in every tool. It is what counts against the table's quota: the sum of its
// shards with their history, of its descriptor, and of what is left of the shards that have split.
func FoldTables(list []Keyspace) (folded []Keyspace) {
	at := map[string]int{}
	for _, k := range list {
		home, ok := shard.HomeOf(k.Name)
		if !ok {
			folded = append(folded, k)
			continue
		}
		i, seen := at[home]
		if !seen {
			i, at[home] = len(folded), len(folded)
			parent, table, _ := catalog.TableOf(home)
			folded = append(folded, Keyspace{Name: home, Group: k.Group, Position: directory.Position([]byte(home)), Table: table, Parent: parent})
		}
		t := &folded[i]
		if t.Bytes, t.Keyspaces = t.Bytes+k.Bytes, t.Keyspaces+1; k.Name == home {
			t.Group = k.Group
		}
		t.Groups = withGroup(t.Groups, k.Group)
	}
	return folded
}

// withGroup adds a group to an ascending list, unless it is there.
func withGroup(groups []uint64, id uint64) []uint64 {
	if i, found := slices.BinarySearch(groups, id); !found {
		return slices.Insert(groups, i, id)
	}
	return groups
}

// ShardSize is where a shard of a table lives, and how large it is.
type ShardSize struct {
	client.TableShard
	Group *directory.Group
	Usage control.KeyspaceUsage
	Keys  *int64 // nil if they were not counted
	Err   error  // why Usage has only the name
}

// TableSize is the sum of a table's shards.
type TableSize struct {
	Shards int      `json:"current_shards"`
	Bytes  int64    `json:"bytes"`    // with history
	Keys   *int64   `json:"keys"`     // nil if those of a shard were not counted
	Groups []uint64 `json:"groups"`   // ascending
	Whole  bool     `json:"complete"` // false: Bytes is a lower bound
}

// MeasureShards asks for the sizes of shards. It counts their keys through c, for a user, until
// counting ends. That reads all keys, so it needs the right to, and time in proportion.
func MeasureShards(ctx, counting context.Context, conn *admin.Conn, s *directory.Snapshot, c *client.Client, user string, shards []client.TableShard) []ShardSize {
	return Each(shards, func(x client.TableShard) ShardSize {
		size := ShardSize{TableShard: x, Group: s.Owner([]byte(x.Keyspace))}
		if size.Usage, size.Err = conn.Keyspace(ctx, size.Group.ID, []byte(x.Keyspace)); size.Err != nil {
			size.Usage = control.KeyspaceUsage{Name: x.Keyspace}
			return size
		}
		var keys int64
		all := kv.Range{Interval: kv.Interval{Key: []byte{0}, End: []byte{0}}, CountOnly: true}
		if counting.Err() == nil && c.Keyspace(x.Keyspace).As(user).Pages(counting, all, func(page kv.RangeReply, _ int64) error {
			keys += page.Count
			return counting.Err()
		}) == nil {
			size.Keys = &keys
		}
		return size
	})
}

// AddBranches adds the keyspaces of a table that hold none of its keys: the home, and the shards that have split.
// Bytes is then that of FoldTables. It asks only the groups that store the table.
func (size *TableSize) AddBranches(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, c *client.Client, table shard.Table, present []client.TableShard) {
	type branch struct {
		usage    control.KeyspaceUsage
		children []string
	}
	measure := func(name string) (b branch) {
		b.usage, _ = conn.Keyspace(ctx, s.Owner([]byte(name)).ID, []byte(name)) // a failure leaves it uncounted
		if name == table.Home {
			b.children = table.RootNames()
			return b
		}
		result, _ := c.Keyspace(name).Execute(ctx, kv.GetShard{}) // likewise
		reply, _ := result.Reply.(kv.ShardReply)
		if h, ok := shard.Decode(reply.Header); ok && h.IsPointer() {
			b.children = h.Children[:]
		} else {
			b.usage.Counted = false
		}
		return b
	}
	seen := map[string]bool{}
	for _, x := range present {
		seen[x.Keyspace] = true
	}
	for level := []string{table.Home}; len(level) > 0; {
		branches := Each(level, measure)
		level = nil
		for _, b := range branches {
			size.Bytes, size.Whole = size.Bytes+b.usage.Bytes, size.Whole && b.usage.Counted
			for _, name := range b.children {
				if !seen[name] {
					level, seen[name] = append(level, name), true
				}
			}
		}
	}
}

// SumShards adds up the sizes of a table's shards.
func SumShards(shards []ShardSize) TableSize {
	t := TableSize{Shards: len(shards), Keys: new(int64), Whole: true}
	for _, s := range shards {
		t.Bytes, t.Groups, t.Whole = t.Bytes+s.Usage.Bytes, withGroup(t.Groups, s.Group.ID), t.Whole && s.Usage.Counted
		if s.Keys == nil {
			t.Keys = nil
		} else if t.Keys != nil {
			*t.Keys += *s.Keys
		}
	}
	return t
}

func largest(list []Keyspace, limit int, complete bool) ([]Keyspace, bool) {
	slices.SortStableFunc(list, func(a, b Keyspace) int { return cmp.Compare(b.Bytes, a.Bytes) })
	return list[:min(len(list), limit)], complete && len(list) <= limit
}
