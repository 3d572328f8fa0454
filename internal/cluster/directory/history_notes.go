package directory

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// WithHistory makes Commit record events. Group 0 does so, and copies and models do not.
func (d *Directory) WithHistory() *Directory {
	d.keepsHistory = true
	return d
}

// Note adds an event to the history at the next Commit, unless the command that notes it is
// refused. Commands and changes to the rows of nodes and groups need no note.
//
// The text is replicated state, so its wording belongs to the protocol version. Quote names
// with %+q, because %q depends on the Unicode tables of the build.
func (d *Directory) Note(kind EventKind, format string, args ...any) {
	d.notes = append(d.notes, Event{Time: d.now, Kind: kind, Text: fmt.Sprintf(format, args...)})
}

// signLastNote names the operators who have signed what the last note describes.
func (d *Directory) signLastNote(operators []Operator, keys ...auth.PublicKey) {
	e := &d.notes[len(d.notes)-1]
	e.Signed = len(keys)
	for _, key := range keys[:min(len(keys), maxEventSigners)] {
		signer := Operator{Key: key}
		if at := slices.IndexFunc(operators, func(o Operator) bool { return o.Key == key }); at >= 0 {
			signer = operators[at]
		}
		e.Signers = append(e.Signers, signer)
	}
}

// runSigned runs the command of a proposal that has passed Check, and notes the outcome.
// Other proposals leave no event, so only the operators can expire their own commands.
func (d *Directory) runSigned(p *Proposal) error {
	at := len(d.notes)
	if raw := codec.Encode(&storedCommand{p.Command}); len(raw) <= maxEventCommand {
		d.notes = append(d.notes, Event{Time: d.now, Kind: EventCommand, Command: raw})
	} else {
		digest := p.Digest()
		d.Note(EventCommand, "A command of %d bytes, which is too long to keep. Its proposal has the digest %x.", len(raw), digest[:])
	}
	var keys []auth.PublicKey
	for _, s := range p.Signatures {
		keys = append(keys, s.Key)
	}
	d.signLastNote(d.Head().Operators, keys...)
	err := d.Run(p.Command)
	if err != nil {
		d.notes[at].Refusal = err.Error()
	}
	return err
}

func (d *Directory) noteDirectChange(h *Head, by auth.PublicKey) {
	if h.IsOperator(by) {
		d.Note(EventCommand, "Change a member of group 0 directly.")
		d.signLastNote(h.Operators, by)
	}
}

func (d *Directory) noteFounding(f *Founding) {
	if base := f.Groups[0].Base; base.Seq != 0 {
		d.Note(EventRecovery, "The cluster was founded again on %d nodes, from a backup or from surviving nodes. Group 0 continues from slot %d.", len(f.Nodes), base.Seq)
		d.signLastNote(f.Operators, f.Signers...)
	} else {
		d.Note(EventNode, "The cluster was founded on %d nodes.", len(f.Nodes))
	}
}

// recordHistory stores the notes, and the events that the uncommitted rows show. The history
// starts with the command that upgrades to protocol 3, which all of group 0 support. Until
// then, it adds nothing to the cost of a slot.
func (d *Directory) recordHistory(founding bool) {
	if d.keepsHistory && len(d.changed)+len(d.notes) > 0 && (protocol.Has(d.Protocol(), protocol.History) || d.Upgrade() != nil) {
		if !founding {
			for _, key := range slices.Sorted(maps.Keys(d.changed)) {
				d.noteRow(key)
			}
		}
		if len(d.notes) > 0 {
			appendEvents(d.store, d.notes)
		}
	}
	d.notes = nil
}

// rowChange returns the committed and the new value of a row. Either may be nil.
func rowChange[T any, P interface {
	*T
	codec.Value
}](d *Directory, key string) (old, now *T) {
	return decodeRow[T, P](storedRow(d.store, key).Value), decodeRow[T, P](d.changed[key])
}

func (d *Directory) noteRow(key string) {
	switch key[0] {
	case 'n':
		d.noteNode(rowChange[Node](d, key))
	case 'g':
		d.noteGroup(rowChange[Group](d, key))
	case capacityPrefix:
		if old, now := rowChange[Capacity](d, key); now != nil && now.Disk.Level != cmp.Or(old, &Capacity{}).Disk.Level {
			d.noteDisk(binary.BigEndian.Uint64([]byte(key[1:])), now.Disk.Level)
		}
	case lastBackupRow[0]:
		if _, now := rowChange[BackupRecord](d, key); now != nil {
			d.noteBackup(now)
		}
	case policyTailRow[0]:
		old, now := rowChange[policyTail](d, key)
		d.noteVersions(cmp.Or(old, &policyTail{}), now)
	}
}

func (d *Directory) noteVersions(old, now *policyTail) {
	if now.Protocol != old.Protocol {
		d.Note(EventUpgrade, "Protocol version %d came into force.", now.Protocol)
	}
	if now.machine != old.machine {
		d.Note(EventUpgrade, "Machine version %d came into force.", now.machine)
	}
}

func (d *Directory) noteBackup(r *BackupRecord) {
	kind := "A full"
	if r.Incremental {
		kind = "An incremental"
	}
	size, unit := r.Bytes, ""
	for _, unit = range []string{"KiB", "MiB", "GiB"} {
		if size = size>>10 + min(1, size&1023); size < 10_000 {
			break
		}
	}
	d.Note(EventBackup, "%s backup finished, and wrote %d %s.", kind, size, unit)
}

func (d *Directory) noteDisk(node uint64, level DiskLevel) {
	if level == Roomy {
		d.Note(EventHealth, "Node %d reported that its disk is less than %d%% full.", node, Fair.Percent())
	} else {
		d.Note(EventHealth, "Node %d reported that its disk is at least %d%% full.", node, level.Percent())
	}
}

func (d *Directory) noteNode(old, n *Node) {
	if old == nil {
		d.Note(EventNode, "Node %d was added at %+q.", n.ID, n.Address)
		return
	}
	if n.Key != old.Key {
		d.Note(EventNode, "Node %d got the new key %x.", n.ID, n.Key[:8])
	}
	if n.Address != old.Address {
		d.Note(EventNode, "Node %d changed its address from %+q to %+q.", n.ID, old.Address, n.Address)
	}
	if n.Destroyed() && !old.Destroyed() && d.Convicted(n.ID) {
		return // settleConvicted has noted it
	}
	if n.DownSince != 0 && old.DownSince == 0 {
		d.Note(EventHealth, "Node %d stopped answering.", n.ID)
	} else if n.DownSince == 0 && old.DownSince != 0 {
		d.Note(EventHealth, "Node %d answered again.", n.ID)
	}
	switch {
	case n.State == Draining && len(n.Groups) == 0 && len(old.Groups) > 0:
		d.Note(EventNode, "Node %d was drained of its last replica.", n.ID)
	case n.State == old.State:
	case n.State == Evicted:
		d.Note(EventEviction, "Node %d was evicted, so other nodes take over its replicas.", n.ID)
	case n.State == Removed:
		d.Note(EventNode, "Node %d was removed.", n.ID)
	case n.State == Active && old.State == Evicted:
		d.Note(EventEviction, "Node %d became active again after its eviction.", n.ID)
	}
}

func (d *Directory) noteGroup(old, g *Group) {
	switch {
	case g == nil:
		if old != nil && !old.Condemned() {
			d.Note(EventGroup, "Group %d was retired.", old.ID)
		}
		return
	case old == nil && g.LostFrom != 0:
		d.Note(EventRecovery, "Group %d replaced the lost group %d, on nodes %v. Acknowledged writes may be missing.", g.ID, g.LostFrom, g.Seats.Nodes)
	case old == nil && g.Origin.Base.Seq != 0:
		d.Note(EventRecovery, "Group %d replaced a lost group, on nodes %v.", g.ID, g.Seats.Nodes)
	case old == nil:
		d.Note(EventGroup, "Group %d was created on nodes %v.", g.ID, g.Seats.Nodes)
	case g.Condemned() && !old.Condemned():
		d.Note(EventRecovery, "Group %d was condemned, to be replaced by group %d.", g.ID, g.Successor)
	case !slices.Equal(old.Seats.Nodes, g.Seats.Nodes):
		d.Note(EventGroup, "Group %d changed from nodes %v to nodes %v.", g.ID, old.Seats.Nodes, g.Seats.Nodes)
	}
	if m := g.Orders.Move; m.Number != 0 && m.Source == g.ID {
		d.noteMove(cmp.Or(old, &Group{}).Orders.Move, m)
	}
	d.noteSplit(cmp.Or(old, &Group{}), g)
}

func (d *Directory) noteSplit(old, g *Group) {
	if s, running := old.Splitting(); running && !s.Cancelled() && g.Status.Task == old.Orders.Task.Number {
		d.Note(EventSplit, "Group %d finished its split.", g.ID)
	}
	if _, running := g.Splitting(); running && g.Orders.Task.Number != old.Orders.Task.Number {
		d.Note(EventSplit, "Group %d started %s.", g.ID, &g.Orders.Task)
	}
}

func (d *Directory) noteMove(old, m Move) {
	outcome := [stageEnd]string{Copying: "started", Cancelled: "was cancelled", Moved: "finished"}[m.Stage]
	if outcome == "" || m.Number == old.Number && m.Stage == old.Stage {
		return
	}
	what := m.Ranges.describe()
	if m.Ranges.Size() == 1 {
		what = "one keyspace"
	}
	d.Note(EventMove, "Move %d %s: %s from group %d to group %d.", m.Number, outcome, what, m.Source, m.Target)
}
