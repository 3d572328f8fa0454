package directory

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
)

// Snapshot is one version of the directory, decoded. It is immutable and safe to share.
type Snapshot struct {
	Version uint64 // 0: derived from the genesis, and not certified
	// Redacted says that it is what a confined client may read. The policy then has at most that client, and nothing names a keyspace of another.
	Redacted bool

	Head    *Head
	Policy  *Policy
	Nodes   []*Node  // by ID
	Groups  []*Group // by ID; nil for a retired group
	Upgrade *Upgrade // see Directory.Upgrade
	Balance *Balance // nil until a group has outgrown the floor
	Waiting Waits    // for disk space
	Loads   Loads    // no part of the directory; nil except for the planner in group 0

	LastBackup *BackupRecord  // nil until one is recorded
	Restore    *StagedRestore // the last one, or nil
	Recoveries []*Recovery    // ascending by group

	Removals    Removals
	convictions []*Conviction    // by ID, from 1
	standing    []*convictionIDs // by node ID; may be short, and has nil for a node that is not convicted
	replaced    []*uint64        // by node ID: the version of its last replacement; may be short, and has nil for none

	capacities []*Capacity // by node ID; may be short, and has nil for no row

	support []*Support       // by node ID; may be short, and has nil for no row
	retries map[string]Retry // by row key
	tasks   *taskQueue       // may be nil
}

// With returns the snapshot after trusted rows have changed. Both share the lists in which none has.
func (s Snapshot) With(version uint64, rows []Row) *Snapshot {
	touched := kindsOf(rows)
	s.Version, s.Nodes, s.Groups = version, cloneIf(touched['n'], s.Nodes), cloneIf(touched['g'], s.Groups)
	s.support, s.capacities = cloneIf(touched[supportPrefix], s.support), cloneIf(touched[capacityPrefix], s.capacities)
	s.convictions, s.standing = cloneIf(touched[convictionPrefix], s.convictions), cloneIf(touched[standingPrefix], s.standing)
	s.replaced = cloneIf(touched[replacementPrefix], s.replaced)
	retries := s.retries
	if touched[retryPrefix] || retries == nil {
		retries = map[string]Retry{}
		maps.Copy(retries, s.retries)
	}
	s.retries = retries
	var tail policyTail
	var extension PolicyExtension
	var permanent Permanent
	if s.Policy != nil {
		tail, extension, permanent = s.Policy.policyTail, s.Policy.PolicyExtension, s.Policy.Permanent
	}
	singleUse := extension.Logins.SingleUseOnly
	for _, r := range rows {
		switch r.Key[0] {
		case HeadRow[0]:
			s.Head = decodeRow[Head](r.Value)
		case PolicyRow[0]:
			s.Policy = decodeRow[Policy](r.Value)
		case 'n':
			s.Nodes = setByID(s.Nodes, r.Key, decodeRow[Node](r.Value))
		case 'g':
			s.Groups = setByID(s.Groups, r.Key, decodeRow[Group](r.Value))
		case policyTailRow[0]:
			tail = *decodeRow[policyTail](r.Value)
		case extensionRow[0]:
			extension = decodeExtension(r.Value)
		case permanentRow[0]:
			permanent = *decodeRow[Permanent](r.Value)
		case singleUseRow[0]:
			singleUse = r.Value != nil
		case upgradeRow[0]:
			s.Upgrade = decodeRow[Upgrade](r.Value)
		case tasksRow[0]:
			s.tasks = decodeRow[taskQueue](r.Value)
		case retryPrefix:
			if delete(retries, r.Key); r.Value != nil {
				retries[r.Key] = *decodeRow[Retry](r.Value)
			}
		case lastBackupRow[0]:
			s.LastBackup = decodeRow[BackupRecord](r.Value)
		case stagedRow[0]:
			s.Restore = decodeRow[StagedRestore](r.Value)
		case recoveryPrefix:
			s.Recoveries = withRecovery(s.Recoveries, r)
		case balanceRow[0]:
			s.Balance = decodeRow[Balance](r.Value)
		case waitingRow[0]:
			s.Waiting = decodeWaiting(r.Value)
		case capacityPrefix:
			s.capacities = setByID(s.capacities, r.Key, decodeRow[Capacity](r.Value))
		case supportPrefix:
			s.support = setByID(s.support, r.Key, decodeRow[Support](r.Value))
		default:
			s.setConvictionRow(r)
		}
	}
	if s.Policy != nil && (s.Policy.policyTail != tail || touched[extensionRow[0]] || touched[singleUseRow[0]] || touched[permanentRow[0]]) {
		s.Policy = s.Policy.withTail(tail)
		s.Policy.PolicyExtension, s.Policy.Permanent = extension, permanent
		s.Policy.Logins.SingleUseOnly = singleUse
	}
	return &s
}

// kindsOf marks the first byte of each row's key.
func kindsOf(rows []Row) (touched [256]bool) {
	for _, r := range rows {
		touched[r.Key[0]] = true
	}
	return touched
}

func (s *Snapshot) setConvictionRow(r Row) {
	switch r.Key[0] {
	case removalsRow[0]:
		s.Removals = *decodeRow[Removals](r.Value)
	case convictionPrefix:
		s.convictions = setByID(s.convictions, r.Key, decodeRow[Conviction](r.Value))
	case standingPrefix:
		s.standing = setByID(s.standing, r.Key, decodeRow[convictionIDs](r.Value))
	case replacementPrefix:
		version := r.Version
		s.replaced = setByID(s.replaced, r.Key, &version)
	}
}

// listedRow is a row that a Snapshot keeps in a list by ID.
type listedRow interface {
	Node | Group | Support | Capacity | Conviction | convictionIDs | uint64
}

func cloneIf[T listedRow](changes bool, list []*T) []*T {
	if changes {
		return slices.Clone(list)
	}
	return list
}

func setByID[T listedRow](list []*T, key string, v *T) []*T {
	id := int(binary.BigEndian.Uint64([]byte(key[1:])))
	list = append(list, make([]*T, max(0, id+1-len(list)))...)
	list[id] = v
	return list
}

// Node returns a node, or nil.
func (s *Snapshot) Node(id int) *Node {
	if id < 0 || id >= len(s.Nodes) {
		return nil
	}
	return s.Nodes[id]
}

// Group returns a group, or nil.
func (s *Snapshot) Group(id uint64) *Group {
	if id >= uint64(len(s.Groups)) {
		return nil
	}
	return s.Groups[id]
}

// LiveGroups returns the groups that are not retired, by ascending ID.
func (s *Snapshot) LiveGroups() []*Group {
	return slices.DeleteFunc(slices.Clone(s.Groups), func(g *Group) bool { return g == nil })
}

// Owner returns the group that owns a keyspace. It scans all groups.
func (s *Snapshot) Owner(keyspace []byte) *Group {
	if bytes.Equal(keyspace, pbft.ClusterKeyspace) {
		return s.Groups[0]
	}
	position := Position(keyspace)
	return s.Groups[slices.IndexFunc(s.Groups, func(g *Group) bool { return g != nil && g.Ranges.Has(position) })]
}

// A node tells spreadFanout nodes outside its groups of a new version. Each costs a new link,
// so from protocol 3 on a node that has as many peers tells only shortFanout.
const (
	spreadFanout = 8
	shortFanout  = 3
)

// Audience returns the nodes that one node tells of this version, ascending: its group
// peers, and some chosen by hash, so that no set of liars can keep cutting a node off.
func (s *Snapshot) Audience(self int) (ids []int) {
	if n := s.Node(self); n != nil { // a new node may hold a version that does not list it yet
		for _, group := range n.Groups {
			ids = append(ids, s.Groups[group].Involved()...)
		}
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	fanout := spreadFanout
	if len(ids) > spreadFanout && protocol.Has(s.Protocol(), protocol.TreeSpreading) {
		fanout = shortFanout
	}
	seed := sha256.Sum256(binary.BigEndian.AppendUint64([]byte(NodeRow(self)), s.Version))
	for i := range fanout {
		id := int(binary.BigEndian.Uint32(seed[4*i:]) % uint32(len(s.Nodes)))
		for tries := 0; tries < 64 && (s.Nodes[id].State == Removed || slices.Contains(ids, id)); tries++ {
			id = (id + 1) % len(s.Nodes)
		}
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return slices.DeleteFunc(slices.Compact(ids), func(id int) bool { return id == self || s.Nodes[id].State == Removed })
}
