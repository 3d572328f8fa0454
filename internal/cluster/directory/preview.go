package directory

import (
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// edit returns a directory over an empty store, with the snapshot's rows as its changes.
func (s *Snapshot) edit(store Memory, now int64) *Directory {
	d := Edit(store, now)
	d.put(HeadRow, s.Head)
	d.putPolicy(s.Policy)
	if s.Upgrade != nil {
		d.put(upgradeRow, s.Upgrade)
	}
	if s.Restore != nil {
		d.put(stagedRow, s.Restore)
	}
	if s.Balance != nil && protocol.Has(s.Protocol(), protocol.SizedCopies) { // it decides whether a move waits
		d.put(balanceRow, s.Balance)
	}
	d.editWaiting(func(w *Waits) { *w = s.Waiting })
	if s.tasks != nil {
		d.put(tasksRow, s.tasks)
	}
	for id, x := range s.support {
		if x != nil {
			d.put(supportRow(id), x)
		}
	}
	for id, x := range s.capacities {
		if x != nil {
			d.put(capacityRow(id), x)
		}
	}
	for _, r := range s.Recoveries {
		d.put(recoveryRow(r.Group), r)
	}
	if s.Removals.Enabled || s.Removals.Convictions > 0 {
		d.put(removalsRow, &s.Removals)
	}
	for _, x := range s.Convictions() {
		d.put(convictionRow(x.ID), x)
	}
	for id, standing := range s.standing {
		if standing != nil {
			d.put(standingRow(id), standing)
		}
	}
	for _, o := range s.Head.Operators {
		d.put(KeyRow(o.Key), &KeyUse{Role: OperatorKey})
	}
	for _, x := range s.Policy.Clients {
		d.put(KeyRow(x.Key), &KeyUse{Role: ClientKey})
	}
	for _, n := range s.Nodes {
		d.put(NodeRow(n.ID), n)
		d.put(KeyRow(n.Key), &KeyUse{Role: NodeKey, Node: n.ID, Retired: n.State == Removed})
	}
	for _, g := range s.LiveGroups() {
		d.put(GroupRow(g.ID), g)
	}
	return d
}

// Store returns a new store with the snapshot's rows, for a model of the cluster.
func (s *Snapshot) Store() Memory {
	store := Memory{}
	s.edit(store, 0).Commit()
	return store
}

// Preview returns the snapshot after a command, or the reason for refusing it. The
// cluster may still refuse a retired key that the snapshot no longer lists.
func (s *Snapshot) Preview(c Command, now int64) (*Snapshot, error) {
	d := s.edit(Memory{}, now)
	if err := d.Run(c); err != nil {
		return nil, err
	}
	var rows []Row
	for _, key := range slices.Sorted(maps.Keys(d.changed)) {
		rows = append(rows, Row{Key: key, Value: d.changed[key]})
	}
	return s.With(s.Version, rows), nil
}
