package group

import (
	"errors"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/loss"
)

// ErrControlLost says that a state has lost rows of its control state that nothing can replace.
var ErrControlLost = errors.New("rows of its control state are lost, and the nodes' copies of the cluster directory cannot replace them")

// Guess yields values that lost rows of the cluster keyspace may have had. Only a digest can confirm them.
func Guess(c *directory.Copy, yield func(value []byte)) {
	stored := c.Stored()
	for _, key := range slices.Sorted(maps.Keys(stored)) {
		yield(stored[key])
	}
	yield(codec.Encode(c.Policy))
}

// Mend replaces the lost rows of the cluster keyspace, in a state that had a summary, and returns its new one.
// Most of them only help a running group, and stay absent. The others come from a certified copy of the
// directory, and rebuilt reports that. It must be no older than the state, or it could give rights back. It
// must also have the same policy and orders, or the later slots would not execute as they did.
func Mend(e *Env, k *loss.Keyspace, summary directory.Summary, c *directory.Copy) (_ directory.Summary, rebuilt bool, _ error) {
	d := k.Damage
	if d.Touches([]byte{directory.EndKey}, []byte{directory.ProofsKey}) { // unlike the history, each proof is whole by itself
		k.Clear([]byte{directory.EndKey}, []byte{directory.ProofsKey})
	}
	needsDirectory := e.Epoch.Config.Group == 0 && d.Touches([]byte{directory.FirstKey}, []byte{directory.EndKey})
	var r record
	hasRecord := read(e, rowRecord, &r)
	if hasRecord && r.Status.Phase != directory.Clean && d.Touches([]byte{rowPage}, []byte{rowMoveEnd + 1}) {
		return summary, false, ErrControlLost
	}
	if !needsDirectory && !d.Touches([]byte{rowRecord}, []byte{rowPolicy + 1}) {
		return summary, false, nil
	}
	root, version := c.Group(0), summary.Directory.Version
	if e.Epoch.Config.Group != 0 || c.Version < version || c.RootChanged() > version || root.Status.Phase != directory.Clean || root.Orders.Move.Undecided() {
		return summary, false, ErrControlLost
	}
	if needsDirectory {
		k.Clear([]byte{directory.FirstKey}, []byte{directory.EndKey})
		stored := c.Stored()
		for _, key := range slices.Sorted(maps.Keys(stored)) {
			e.Control.Set([]byte(key), stored[key])
		}
		summary.Directory = c.Certificate.Summary().Directory
	}
	if !hasRecord {
		r = record{cluster: e.Epoch.Config.Cluster, Status: root.Status, Orders: root.Orders}
	}
	r.Summary = summary
	e.Control.Set([]byte{rowRecord}, codec.Encode(&r))
	if d.Lacks([]byte{rowSpans}) {
		new(State).setSpans(e, spans{}.cover(root.Ranges))
	}
	if d.Lacks([]byte{rowPolicy}) {
		e.Control.Set([]byte{rowPolicy}, codec.Encode(c.Policy))
	}
	return summary, true, nil
}
