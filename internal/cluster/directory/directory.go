package directory

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// Stamp identifies one version of the directory.
type Stamp struct {
	Version uint64
	Root    wire.Digest
}

// Code implements codec.Value.
func (s *Stamp) Code(c *codec.Coder) {
	codec.Numbers(c, &s.Version)
	codec.Hash(&s.Root, c)
}

// Directory reads and changes the directory during one slot of group 0. Each
// getter returns a fresh value. A method that returns an error has changed
// nothing, except where it says so.
type Directory struct {
	store   Store
	now     int64
	changed map[string][]byte // by row key, until Commit

	verifier auth.Verifier // of signatures inside commands

	wholeKeyspaces bool // see ForWholeKeyspaces

	keepsHistory bool
	notes        []Event // oldest first, until Commit
}

// Edit opens the directory in a store at an agreed time.
func Edit(s Store, now int64) *Directory {
	return &Directory{store: s, now: now, changed: map[string][]byte{}, verifier: auth.Ed25519{}}
}

func storedRow(s Store, key string) (r Row) {
	if raw, ok := s.Get(append([]byte{spaceRows}, key...)); ok {
		codec.MustDecode(raw, &r)
	}
	return r
}

func recentKey(version uint64, key string) []byte {
	return append(binary.BigEndian.AppendUint64([]byte{spaceRecent}, version), key...)
}

// decodeRow returns a row's value, or nil for an absent or deleted row.
func decodeRow[T any, P interface {
	*T
	codec.Value
}](raw []byte) *T {
	if raw == nil {
		return nil
	}
	v := P(new(T))
	codec.MustDecode(raw, v)
	return v
}

func (d *Directory) get(key string) []byte {
	if raw, ok := d.changed[key]; ok {
		return raw
	}
	return storedRow(d.store, key).Value
}

// peek is get for a small row that protocol 2 does not have. It adds nothing to the cost
// of the slot, which must stay what builds that never look for the row compute.
func (d *Directory) peek(key string) []byte {
	store, metered := d.store.(interface{ Peek([]byte) ([]byte, bool) })
	if _, changed := d.changed[key]; changed || !metered {
		return d.get(key)
	}
	var r Row
	if raw, ok := store.Peek(append([]byte{spaceRows}, key...)); ok {
		codec.MustDecode(raw, &r)
	}
	return r.Value
}

func (d *Directory) put(key string, v codec.Value) { d.changed[key] = codec.Encode(v) }

// atomically undoes the changes of do if it fails.
func (d *Directory) atomically(do func() error) error {
	before, noted := maps.Clone(d.changed), len(d.notes)
	err := do()
	if err != nil {
		d.changed = before
		d.notes = d.notes[:noted]
	}
	return err
}

// rehearse returns the error of do, and undoes its changes in any case.
func (d *Directory) rehearse(do func() error) error {
	before, noted := maps.Clone(d.changed), len(d.notes)
	err := do()
	d.changed, d.notes = before, d.notes[:noted]
	return err
}

// Commit writes the changes as the next version, if there are any, and returns them.
func (d *Directory) Commit() (stamp Stamp, rows []Row) {
	if raw, ok := d.store.Get([]byte{spaceStamp}); ok {
		codec.MustDecode(raw, &stamp)
	}
	d.recordHistory(stamp.Version == 0)
	d.updateRedactions(stamp.Version + 1)
	for _, key := range slices.Sorted(maps.Keys(d.changed)) {
		old, row := storedRow(d.store, key), Row{key, stamp.Version + 1, d.changed[key]}
		if bytes.Equal(old.Value, row.Value) {
			continue
		}
		if old.Version != 0 {
			d.store.Delete(recentKey(old.Version, key))
		}
		d.store.Set(recentKey(row.Version, key), nil)
		d.store.Set(append([]byte{spaceRows}, key...), codec.Encode(&row))
		rows = append(rows, row)
	}
	if clear(d.changed); rows != nil {
		stamp = Stamp{stamp.Version + 1, hashRows(d.store, rows)}
		d.store.Set([]byte{spaceStamp}, codec.Encode(&stamp))
	}
	return stamp, rows
}

// Changes returns the committed rows that are newer than a version, oldest first.
func Changes(s machine.Rows, since uint64) (rows []Row) {
	s.Scan(recentKey(since+1, ""), []byte{spaceRecent + 1}, func(key, _ []byte) bool {
		rows = append(rows, Row{Key: string(key[1+8:])})
		return true
	})
	for i := range rows {
		rows[i] = storedRow(s, rows[i].Key)
	}
	return rows
}

// Head returns the cluster-wide values.
func (d *Directory) Head() *Head { return decodeRow[Head](d.get(HeadRow)) }

// Policy returns the policy.
func (d *Directory) Policy() *Policy {
	return decodeRow[Policy](slices.Concat(d.get(PolicyRow), d.peek(policyTailRow), d.peek(permanentRow), d.encodedExtension()))
}

// ChangedPolicy returns the encoding of the whole policy if committed rows have changed it.
func (d *Directory) ChangedPolicy(rows []Row) []byte {
	if at := slices.IndexFunc(rows, func(r Row) bool { return r.Key == PolicyRow }); at >= 0 {
		return slices.Concat(rows[at].Value, d.peek(policyTailRow), d.peek(permanentRow), d.encodedExtension())
	}
	return nil
}

func (d *Directory) putPolicy(p *Policy) {
	d.put(PolicyRow, p.withTail(policyTail{}))
	if p.Protocol != 0 {
		d.put(policyTailRow, &p.policyTail)
	}
	if protocol.Has(p.Protocol, protocol.Permanence) {
		d.put(permanentRow, &p.Permanent)
	}
	d.putExtension(p.PolicyExtension)
}

// Node returns a node, or nil.
func (d *Directory) Node(id int) *Node { return decodeRow[Node](d.get(NodeRow(id))) }

// Group returns a group, or nil.
func (d *Directory) Group(id uint64) *Group { return decodeRow[Group](d.get(GroupRow(id))) }

// Key returns what a key is or was used for.
func (d *Directory) Key(key auth.PublicKey) KeyUse {
	return *cmp.Or(decodeRow[KeyUse](d.get(KeyRow(key))), &KeyUse{})
}

// owner scans all groups, so only operator commands call it.
func (d *Directory) owner(keyspace []byte) *Group {
	position := Position(keyspace)
	for id := range d.Head().NextGroup {
		if g := d.Group(id); g != nil && g.Ranges.Has(position) {
			return g
		}
	}
	panic("directory: a keyspace has no owner")
}

func (d *Directory) editHead(edit func(*Head)) {
	h := d.Head()
	edit(h)
	d.put(HeadRow, h)
}

func (d *Directory) editPolicy(edit func(*Policy) error) error {
	p := d.Policy()
	d.dropSpentGrant(p)
	if err := edit(p); err != nil {
		return err
	}
	p.Number++
	d.putPolicy(p)
	return p.Check()
}

func (d *Directory) register(key auth.PublicKey, use KeyUse) error {
	if old := d.Key(key); old.Retired {
		return fmt.Errorf("key %.16s was retired and cannot be used again; generate a new one", key)
	} else if old.Role != Unknown {
		return fmt.Errorf("key %.16s is already registered", key)
	}
	d.put(KeyRow(key), &use)
	return auth.CheckKey(key)
}

func (d *Directory) retire(key auth.PublicKey) {
	use := d.Key(key)
	use.Retired = true
	d.put(KeyRow(key), &use)
}

// putNode also keeps the census. Of the nodes that have no seat left, it removes a leaving one and shuts out a convicted one.
func (d *Directory) putNode(n *Node) {
	if n.State == Leaving && len(n.Groups) == 0 {
		n.State, n.KeySince = Removed, d.now
		d.retire(n.Key)
	}
	if d.Convicted(n.ID) {
		d.settleConvicted(n)
	}
	d.editHead(func(h *Head) {
		h.Census.count(d.Node(n.ID), -1)
		h.Census.count(n, 1)
	})
	d.put(NodeRow(n.ID), n)
}

// putGroup also numbers changed orders, and keeps Node.Groups.
func (d *Directory) putGroup(g *Group) {
	old := d.Group(g.ID)
	if old != nil && !bytes.Equal(codec.Encode(&old.Orders), codec.Encode(&g.Orders)) {
		g.Orders.Number = old.Orders.Number + 1
	}
	d.put(GroupRow(g.ID), g)
	d.involve(g.ID, old.Involved(), g.Involved())
}

func (d *Directory) involve(group uint64, before, after []int) {
	for _, id := range slices.Concat(without(before, after), without(after, before)) {
		n := d.Node(id)
		if at, had := slices.BinarySearch(n.Groups, group); had {
			n.Groups = slices.Delete(n.Groups, at, at+1)
		} else {
			n.Groups = slices.Insert(n.Groups, at, group)
		}
		d.putNode(n)
	}
}

func without(ids, other []int) []int {
	return slices.DeleteFunc(slices.Clone(ids), func(id int) bool { return slices.Contains(other, id) })
}
