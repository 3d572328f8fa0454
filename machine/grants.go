package machine

import "bytes"

// Right is what the operators let a client key do with some keys. Each includes those before it.
type Right uint8

// The rights.
const (
	NoRight     Right = iota
	RightRead         // read and watch keys
	RightCreate       // put a key that does not exist, without a lease
	RightWrite        // put and delete keys, and use leases
	RightAdmin        // change users, roles and history; it never has a prefix
)

// String returns the name that `tagma client add` takes.
func (r Right) String() string {
	if r > RightAdmin {
		return "unknown"
	}
	return [...]string{"none", "read", "create", "write", "admin"}[r]
}

// MaxGrantPrefix bounds the bytes of a prefix. A subscription widens longer bounds, which would leave the prefix.
const MaxGrantPrefix = 128

// PrefixGrant is a right to the keys that begin with a prefix.
type PrefixGrant struct {
	Prefix string // 1 to MaxGrantPrefix bytes
	Right  Right  // RightRead, RightCreate or RightWrite
}

// Grants are the rights of a client key in one keyspace. The zero value allows everything.
type Grants struct {
	Limited  bool          // if false, the other fields are empty
	All      Right         // the right to every key
	Prefixes []PrefixGrant // at most 64, each with a higher right than All; they may overlap
}

// Whole returns the right that the client has without a prefix.
func (g Grants) Whole() Right {
	if !g.Limited {
		return RightAdmin
	}
	return g.All
}

// Highest returns the highest right that the client has to any key.
func (g Grants) Highest() Right {
	right := g.Whole()
	for _, p := range g.Prefixes {
		right = max(right, p.Right)
	}
	return right
}

// Of returns the right that the client has to one key.
func (g Grants) Of(key []byte) Right {
	right := g.Whole()
	for _, p := range g.Prefixes {
		if p.Right > right && bytes.HasPrefix(key, []byte(p.Prefix)) {
			right = p.Right
		}
	}
	return right
}

// GrantEnforcer is a Machine that checks Call.Grants in every operation, as kv.Machine does. A machine
// that embeds kv.Machine must check them in the operations that it adds.
//
// For any other machine the replicas check the rights: a key needs read on the whole keyspace for every
// operation, and write for all but those that Read answers. Operators cannot grant a prefix or create.
type GrantEnforcer interface {
	Machine
	// EnforcesGrants marks the machine, and is never called.
	EnforcesGrants()
}
