package kv

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/machine"
)

// Roles cannot limit a stolen client key: they count only while authentication is enabled, root passes them, and whoever
// may enable authentication can become root. So the operators sign grants for each key, and an operation needs both:
//
//  1. grantCheck compares all that the operation names with the grants, before judge looks at the user.
//  2. Where the key has only create, checkCreate refuses a put of a key that exists, in the branch that runs.
//  3. Unlike a role, a grant leaves nothing out of a read of changes. Such a read gets all its keys or a refusal,
//     so a watcher cannot miss events while a grant is briefly withdrawn.
//
// For example, with read on the keyspace and create on "ash/", a Txn that puts ash/1 if it is absent and otherwise reads it
// passes step 1. It also passes step 2 when ash/1 exists, because the put does not run. A plain put of ash/1 then fails step 2.

var _ machine.GrantEnforcer = Machine{}

// EnforcesGrants implements machine.GrantEnforcer.
func (Machine) EnforcesGrants() {}

// MissingRight accompanies CodeNoRight. It is the first right that the client key was found to lack.
type MissingRight struct {
	Right  machine.Right
	Prefix []byte // of all keys for which it is needed; at most machine.MaxGrantPrefix bytes
}

func (r MissingRight) encode(w *wire.Writer) {
	w.U8(uint8(r.Right))
	w.Bytes(r.Prefix)
}

func (d *decoder) missingRight() Reply {
	return MissingRight{Right: machine.Right(d.enum(uint8(machine.RightAdmin))), Prefix: d.Bytes(machine.MaxGrantPrefix)}
}

// CheckAdmin returns a read that fails with CodeNoRight unless the client key has admin. That is checked before
// the user, so any other code says that it has. Before protocol version 9, it never fails in that way.
func CheckAdmin() Access { return Access{Do: AccessCheck, Permission: Permission{Write: true}} }

// lack notes a right that is missing for some keys, and returns CodeNoRight.
func (s *store) lack(right machine.Right, keys Interval) Code {
	prefix := keys.Key[:min(len(keys.Key), machine.MaxGrantPrefix)]
	for len(prefix) > 0 && !(spans{Prefix(prefix).span()}).cover(keys) {
		prefix = prefix[:len(prefix)-1]
	}
	s.missing = &MissingRight{Right: right, Prefix: bytes.Clone(prefix)}
	return CodeNoRight
}

// checkGrants is step 1, for an operation without its InShard.
func (s *store) checkGrants(op Op) Code {
	if s.grants.Whole() == machine.RightAdmin {
		return CodeOK
	}
	s.definition().adjustGrants()
	c := grantCheck{s: s}
	left := s.left
	s.left = s.allowance(maxTxnRows)
	allowed := c.allows(op)
	exhausted := s.left < 0
	s.left = left
	switch {
	case exhausted:
		return CodeTooManyRows
	case !allowed:
		s.definition().adjustMissing()
		return CodeNoRight
	}
	return CodeOK
}

func onlyCreates(grants machine.Grants, key []byte) bool {
	return grants.Of(key) == machine.RightCreate
}

// checkCreate is step 2.
func (s *store) checkCreate(op Put) Code {
	if s.grants.Of(op.Key) >= machine.RightWrite {
		return CodeOK
	}
	if r, stored := s.newestStored(op.Key); stored && s.pending().covering(r) == nil {
		return s.lack(machine.RightWrite, Key(op.Key))
	}
	return CodeOK
}

// grantCheck judges one operation by the client key's grants. A method that reports false has called store.lack.
type grantCheck struct {
	s        *store
	prefixes [machine.RightAdmin]spans // the merged prefixes that have at least each right; nil until needed
	leases   []int64                   // whose keys may all be written; at most as many as the operation has puts
}

// allows lists every operation that needs less than admin.
func (c *grantCheck) allows(op Op) bool {
	switch op := op.(type) {
	case Put:
		if op.Lease == 0 {
			return c.covers(machine.RightCreate, Key(op.Key))
		}
		return c.covers(machine.RightWrite, Key(op.Key)) && c.writesLease(op.Lease)
	case DeleteRange:
		return c.covers(machine.RightWrite, op.Interval)
	case Range:
		return c.covers(machine.RightRead, op.Interval)
	case Txn:
		return c.allowsTxn(op)
	case As:
		return c.allows(op.Op)
	case InTurn:
		return c.allows(op.Op)
	case Scan:
		return c.allows(op.Op)
	case Prepare:
		return c.allowsTxn(op.Part)
	case ReadPart:
		return c.allowsTxn(op.Part)
	case Queue:
		return c.coversEach(machine.RightRead, op.Reads) && c.coversEach(machine.RightCreate, op.Writes)
	case Barrier:
		return c.covers(machine.RightRead, op.Keys)
	case Pause:
		return c.has(machine.RightRead)
	case Changes: // without a revision to read, it only asks whether one is compacted
		return op.From.Revision > op.To || c.has(machine.RightRead)
	case KeyChanges:
		return c.covers(machine.RightRead, op.Keys)
	case Versions:
		return c.covers(machine.RightRead, Key(op.Key))
	case ChangeLog:
		return c.covers(machine.RightRead, op.Keys)
	case TableLease:
		return c.s.lacksCopy(op) || c.allows(op.Op)
	case Grant, Revoke, KeepAlive, TimeToLive, LeaseKeys, Leases:
		return c.allowsLeaseOp(op)
	case Access:
		return c.allowsAccess(op)
	case InitShard:
		return c.has(machine.RightWrite)
	case GetLimits, GetShard, GetHistory, GetRetention: // they name no key
		return true
	}
	return isLogin(op) || c.has(machine.RightAdmin)
}

func (c *grantCheck) allowsTxn(op Txn) bool {
	for _, compare := range op.Compares {
		if !c.covers(machine.RightRead, compare.Interval) {
			return false
		}
	}
	refuses := func(o Op) bool { return !c.allows(o) }
	return !slices.ContainsFunc(op.Then, refuses) && !slices.ContainsFunc(op.Else, refuses)
}

func (c *grantCheck) allowsLeaseOp(op Op) bool {
	switch op := op.(type) {
	case Grant:
		return c.usesLeases()
	case Revoke:
		return c.usesLeases() && c.writesLease(op.ID)
	case KeepAlive:
		return c.usesLeases() && c.writesLease(op.ID)
	case TimeToLive:
		return !op.Keys || c.coversLease(machine.RightRead, op.ID)
	case LeaseKeys:
		return c.coversLease(machine.RightRead, op.ID)
	}
	return c.has(machine.RightRead) // the list has the leases of all keys
}

func (c *grantCheck) allowsAccess(op Access) bool {
	switch {
	case op.Do == AccessCheck && len(op.Interval.Key) == 0:
		return !op.Write || c.has(machine.RightAdmin)
	case op.Do == AccessCheck:
		return (!op.Read || c.covers(machine.RightRead, op.Interval)) && (!op.Write || c.covers(machine.RightWrite, op.Interval))
	case op.Do.open(), op.Do == UserGet, isLogin(op):
		return true
	case op.Do.asks(): // roles name keys, and the lists show all who use the keyspace
		return c.has(machine.RightRead)
	}
	return c.has(machine.RightAdmin)
}

// refuse reports false.
func (c *grantCheck) refuse(right machine.Right, keys Interval) bool {
	_ = c.s.lack(right, keys) // checkGrants returns the code
	return false
}

// has reports whether the client key has a right without a prefix.
func (c *grantCheck) has(right machine.Right) bool {
	return c.s.grants.Whole() >= right || c.refuse(right, Interval{})
}

func (c *grantCheck) usesLeases() bool {
	return c.s.grants.Highest() >= machine.RightWrite || c.refuse(machine.RightWrite, Interval{})
}

func (c *grantCheck) covers(right machine.Right, keys Interval) bool {
	return c.s.grants.Whole() >= right || c.granted(right).cover(keys) || c.refuse(right, keys)
}

func (c *grantCheck) coversEach(right machine.Right, keys [][]byte) bool {
	return !slices.ContainsFunc(keys, func(key []byte) bool { return !c.covers(right, Key(key)) })
}

// coversLease reports whether the client key has a right to all keys of a lease. Its refusal names none of them.
func (c *grantCheck) coversLease(right machine.Right, id int64) bool {
	return c.s.grants.Whole() >= right || c.s.holdsAll(id, c.granted(right)) || c.refuse(right, Interval{})
}

// writesLease is coversLease for write, which the puts of a transaction often ask about the same lease.
func (c *grantCheck) writesLease(id int64) bool {
	if c.s.grants.Whole() >= machine.RightWrite || slices.Contains(c.leases, id) {
		return true
	}
	c.leases = append(c.leases, id)
	return c.coversLease(machine.RightWrite, id)
}

// granted returns the keys for which a prefix gives at least some right below admin.
func (c *grantCheck) granted(right machine.Right) spans {
	if c.prefixes[right] == nil {
		var list spans
		for _, p := range c.s.grants.Prefixes {
			if p.Right >= right {
				list = append(list, Prefix([]byte(p.Prefix)).span())
			}
		}
		machine.Pay(c.s.rows, rightRows*len(list))
		c.prefixes[right] = list.merged()
	}
	return c.prefixes[right]
}
