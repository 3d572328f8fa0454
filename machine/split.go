package machine

// Splitter is a Machine with keyspaces, its shards, that the cluster divides when they are too
// large or too busy. It needs protocol version 3; see docs/internals/protocol/splits.md.
//
// A split turns a shard into a complete binary tree of keyspaces, whose nodes are numbered by
// level: node 0 is the shard itself, and the children of node i are 2i+1 and 2i+2. The leaves
// get its data. The other nodes become pointers, which tell clients where to go.
type Splitter interface {
	Timed
	// Shard describes a keyspace, and reports whether it is a shard that can split.
	Shard(rows Rows) (Shard, bool)
	// Children returns the keyspaces that a pointer names, and otherwise nil.
	Children(rows Rows) [][]byte
}

// Shard is how one keyspace splits. It must not keep the rows from which it was read, and must
// not change while the keyspace is a shard.
type Shard interface {
	// Parts says how small the shard is: it has one of so many equal parts of its table's routes.
	Parts() int64
	// Levels is how often it can still be halved, at least 1.
	Levels() int
	// Name proposes a keyspace for a node other than 0. Different attempts give different names
	// of one length, which the clients of the shard must be allowed to use.
	Name(node int, attempt uint64) []byte
	// Assign says which nodes get a copy of a row. It must say the same for as long as the row exists.
	Assign(key, value []byte) Assignment
	// Switch makes the leaves serve, once all rows are copied, and the other nodes pointers. Both
	// slices are by node. It must raise the version of node 0, which wakes its watchers. Expire must
	// then delete the data of node 0 in bounded steps, and Due must be 0 afterwards.
	Switch(rows []Rows, names [][]byte)
}

// Assignment names the nodes that get a row in a split.
type Assignment struct {
	To   Recipients
	Path uint64 // to the leaf of OneLeaf; the highest bit selects a child of node 0
}

// Recipients are some nodes of a split, never including node 0.
type Recipients uint8

// The values of Recipients.
const (
	NoNode Recipients = iota
	OneLeaf
	AllLeaves
	AllNodes
)

// HistoryOf returns for how many milliseconds the operators want shards to keep their history.
// It is 0 if they are to keep all of it, and outside Execute, Due and Expire.
func HistoryOf(rows Rows) int64 {
	if r, ok := rows.(interface{ History() int64 }); ok {
		return r.History()
	}
	return 0
}
