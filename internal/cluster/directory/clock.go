package directory

// SetBack follows clocks that were set back to now. Whatever was dated later happened
// while they were ahead, and would otherwise hold up evictions, key rotations and moves
// until they reach that time again.
func (d *Directory) SetBack(now int64) {
	d.now = now
	d.editHead(func(h *Head) { h.EvictedAt, h.HoldUntil = min(h.EvictedAt, now), min(h.HoldUntil, now+MaxHold) })
	if r := d.Restore(); r.Undecided() && r.Phase == RestoreClosing {
		d.enterPhase(r, r.Phase, RestoreCloseLimit)
	} else if r.Undecided() {
		d.enterPhase(r, r.Phase, RestoreIdleLimit)
	}
	h, restart := d.Head(), func(r *Retry) { r.Since, r.After = min(r.Since, now), min(r.After, now) }
	for id := range h.NextNode {
		n := d.Node(id)
		if full := now + renewalBurst*renewalInterval; max(n.DownSince, n.KeySince) > now || n.Renewals > full {
			n.DownSince, n.KeySince, n.Renewals = min(n.DownSince, now), min(n.KeySince, now), min(n.Renewals, now+renewalInterval)
			d.putNode(n)
		}
		d.editRetry(NodeLearns, uint64(id), restart)
	}
	for id := range h.NextGroup {
		d.editRetry(GroupMoves, id, restart)
		d.editRetry(GroupStep, id, restart)
	}
}
