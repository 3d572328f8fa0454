package directory

// RestorePremise is what must still be true of a target once it is closed. Otherwise the staged
// restore cancels itself.
type RestorePremise uint8

// The premises.
const (
	NoPremise   RestorePremise = iota
	EmptyTarget                // it stores nothing
	SameAccess                 // each keyspace has the access rules with which its upload began
	restorePremiseEnd
)

// breach describes what makes the premise false.
func (p RestorePremise) breach() string {
	if p == EmptyTarget {
		return "the target is no longer empty"
	}
	return "its users, roles, logins or shards changed during the upload"
}

// Objection returns the Status.Task by which a group reports that the premise of this task is false.
// The directory has skipped that number, because released clients could not decode a longer Status.
func (t *Task) Objection() uint64 { return t.Number - 1 }

// orderPremise has the groups check the premise, now that the target cannot change.
func (d *Directory) orderPremise(r *StagedRestore) {
	for g := range d.liveGroups {
		if r.ordered(g) {
			g.Orders.Task.Number++ // see Objection
			d.orderRestore(g, RestoreTask{ID: r.ID, Phase: RestoreClosing, Premise: r.Premise})
		}
	}
	r.Premise = NoPremise
	d.put(stagedRow, r)
}

// takeObjection cancels the restore if a group has found its premise false.
func (d *Directory) takeObjection(g *Group) {
	if x, _ := g.Orders.Task.Restore(); x.Premise != NoPremise && g.Status.Task == g.Orders.Task.Objection() {
		if r := d.Restore(); r.reserves(g) {
			d.cancelRestore(r, x.Premise.breach())
		}
	}
}
