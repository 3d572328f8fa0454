package directory

import (
	"bytes"
	"crypto/sha256"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// Some rows name clients or keyspaces, which a confined client must not learn. It must still verify
// the directory against its root, and know its own rights. From protocol.PrivatePolicies on:
//
//  1. Group 0 keeps a redaction beside each such row. It is a row too, and has the digest of the
//     original and its value without the names.
//  2. The redaction of the policy also has the root of a second tree, with an entry for each client.
//  3. A node sends a confined client the redactions in place of the originals, and the proof of its own entry.
//  4. The client puts each redaction and the digest in it into the tree, and so arrives at the certified root.
//
// For example, operators delete the keyspace "orders", and its group's row gets that task. The same version
// has a redaction of the row, whose task names no keyspace. The client "billing" routes by the redaction.

const (
	redactionBit = 0x80 // in the first byte of a row's key

	// ownEntryRow holds the Proof of the reader's entry. It sorts next to the PolicyRow, and is never part of the tree.
	ownEntryRow = "p="

	saltDomain = "tagma client entries\x00"
)

// redaction is the value of the row that stands for another.
type redaction struct {
	version uint64      // of the original
	digest  wire.Digest // of the original, as the tree has it
	public  []byte      // the value without names; nil: as if the row was deleted
	entries wire.Digest // only for the PolicyRow: the root of its entryTree
}

func (x *redaction) Code(c *codec.Coder) {
	codec.Numbers(c, &x.version)
	codec.Hash(&x.digest, c)
	c.Bytes(&x.public, maxRowValue)
	codec.Hash(&x.entries, c)
}

func isRedaction(key string) bool { return key != "" && key[0]&redactionBit != 0 }

// counterpart returns the key of a row's redaction, or of a redaction's original.
func counterpart(key string) string { return string([]byte{key[0] ^ redactionBit}) + key[1:] }

// publicValue returns what every client may read of a row. It lists what is public, so that
// a new kind of row, or a new field of the policy, is private until somebody adds it here.
// A row that is not listed reaches Snapshot.With as a deleted one.
func publicValue(r Row) []byte {
	if r.Value == nil {
		return nil
	}
	switch r.Key[0] {
	case PolicyRow[0]:
		return codec.Encode((*publicPolicy)(decodeRow[Policy](r.Value)))
	case policyTailRow[0]:
		t := decodeRow[policyTail](r.Value)
		return codec.Encode(&policyTail{Protocol: t.Protocol, CopyRate: t.CopyRate, BalanceFloor: t.BalanceFloor, Confirm: t.Confirm,
			shardSettings: t.shardSettings, machine: t.machine})
	case extensionRow[0]:
		if x := (PolicyExtension{Logins: decodeExtension(r.Value).Logins}); x.Extended() {
			return codec.Encode(&x)
		}
	case permanentRow[0]:
		return codec.Encode(new(Permanent))
	case 'k':
		use := decodeRow[KeyUse](r.Value)
		return codec.Encode(&KeyUse{Role: use.Role, Node: use.Node, Retired: use.Retired})
	case 'g':
		g := decodeRow[Group](r.Value)
		_, isSplit := g.Orders.Task.Split()
		if _, isRestore := g.Orders.Task.Restore(); !isSplit && !isRestore {
			g.Orders.Task.Keyspace = nil
		}
		return codec.Encode(g)
	case HeadRow[0], 'n', upgradeRow[0], supportPrefix, retryPrefix, capacityPrefix, recoveryPrefix, balanceRow[0], waitingRow[0],
		lastBackupRow[0], singleUseRow[0], removalsRow[0], convictionPrefix, standingPrefix, replacementPrefix:
		return r.Value
	}
	return nil
}

// publicPolicy codes the fields of a PolicyRow that every client may read. Every node downloads them
// with each change of a client, so all numbers but the first are variable-length integers.
type publicPolicy Policy

func (p *publicPolicy) Code(c *codec.Coder) {
	codec.Numbers(c, &p.Number) // for PolicyNumber
	for _, s := range p.Settings.numeric() {
		codec.Varint(c, s.value)
	}
	c.Text(&p.Settings.PreferredZone)
	codec.List(c, &p.Operators, MaxPrincipals, codec.Hash)
	codec.Varint(c, &p.Threshold)
}

// redact returns the value of a row's redaction, or nil if it needs none.
func redact(r Row) []byte {
	x := redaction{version: r.Version, public: publicValue(r)}
	if r.Key == PolicyRow {
		x.entries = newEntryTree(r).root
	} else if bytes.Equal(x.public, r.Value) {
		return nil
	}
	x.digest = r.leaf().row
	return codec.Encode(&x)
}

// updateRedactions adds the redactions of the changed rows to the version that is being committed.
func (d *Directory) updateRedactions(version uint64) {
	if len(d.changed) == 0 || !protocol.Has(d.Protocol(), protocol.PrivatePolicies) {
		return
	}
	keys := slices.Sorted(maps.Keys(d.changed))
	if d.peek(counterpart(PolicyRow)) == nil { // the version has just come into force
		keys = append(keys, PolicyRow, policyTailRow, extensionRow, tasksRow, stagedRow, openRestoresRow)
		for id := range d.Head().NextGroup {
			keys = append(keys, GroupRow(id))
		}
	}
	slices.Sort(keys)
	for _, key := range slices.Compact(keys) {
		r, had := storedRow(d.store, key), d.peek(counterpart(key)) != nil
		if value, ok := d.changed[key]; ok && !bytes.Equal(value, r.Value) {
			r = Row{key, version, value}
		} else if had {
			continue
		}
		if value := redact(r); value != nil || had {
			d.changed[counterpart(key)] = value
		}
	}
}

// entry is the value of a client's row in an entryTree.
type entry struct {
	// salt follows from the whole policy. The proof of one entry has the digests of others, and
	// would otherwise confirm a guess of a single client's name.
	salt   wire.Digest
	client Client
}

func (e *entry) Code(c *codec.Coder) {
	codec.Hash(&e.salt, c)
	e.client.Code(c)
}

// entryTree has the shape of the directory's tree, and a KeyRow for each client of one policy. It is immutable.
type entryTree struct {
	version uint64 // of the PolicyRow
	root    wire.Digest
	rows    map[string]Row
	nodes   Memory
}

func newEntryTree(policy Row) *entryTree {
	clients, secret := decodeRow[Policy](policy.Value).Clients, sha256.Sum256(slices.Concat([]byte(saltDomain), policy.Value))
	t, rows := &entryTree{version: policy.Version, rows: make(map[string]Row, len(clients)), nodes: Memory{}}, make([]Row, len(clients))
	for i, x := range clients {
		rows[i] = Row{KeyRow(x.Key), policy.Version, codec.Encode(&entry{sha256.Sum256(slices.Concat(secret[:], x.Key[:])), x})}
		t.rows[rows[i].Key] = rows[i]
	}
	t.root = hashRows(t.nodes, rows)
	return t
}

// ownEntry returns the ownEntryRow for a key, which may prove that the key is no client's.
func (t *entryTree) ownEntry(key auth.PublicKey) Row {
	p := prove(t.nodes, KeyRow(key), t.rows[KeyRow(key)])
	return Row{ownEntryRow, t.version, codec.Encode(&p)}
}

// policyWith returns the PolicyRow that a verified redaction stands for, with the client of an untrusted
// ownEntryRow as its only one. entryKey is the key of the entry that was proven to be present or absent.
func (x *redaction) policyWith(own []byte) (value []byte, entryKey string, err error) {
	var proof Proof
	var p Policy
	if codec.Decode(own, &proof) != nil || !proof.Verify(x.entries) || codec.Decode(x.public, (*publicPolicy)(&p)) != nil {
		return nil, "", ErrUnproven
	}
	if proof.Row.Value != nil {
		var e entry
		if codec.Decode(proof.Row.Value, &e) != nil {
			return nil, "", ErrUnproven
		}
		p.Clients = []Client{e.client}
	}
	return codec.Encode(&p), proof.Row.Key, nil
}
