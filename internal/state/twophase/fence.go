package twophase

import "bytes"

// Fences reports whether a notice would make the keyspace refuse a part that it has not seen.
// After the deadline a missing record proves nothing, since the outcome of a commit expires [I20].
func (l *Ledger) Fences(n Notice) bool {
	return l.Fair && n.Kind.Urgent() && l.record(n.ID) == nil && !l.over(n.ID)
}

// fence refuses a transaction's part for good, and only then says so [I20]. A keyspace never refuses
// to, or locks would stay. The sender's group bounds fences instead, by the client's Allowance.
func (l *Ledger) fence(n Notice) {
	l.storeFence(n.ID, nil)
	if n.Kind == Fence {
		l.Send(Notice{Link: n.Reverse(), Kind: Fenced})
		return
	}
	l.Counts.Aborts++
	l.Send(Notice{Link: n.Reverse(), Kind: Abort})
}

// storeFence bars an ID until its deadline does. canceller is the client key that is charged, or nil.
func (l *Ledger) storeFence(id ID, canceller []byte) {
	l.Rows.Set(id.key(rowFence), canceller)
	l.fences++
	if canceller != nil {
		l.addTo(cancelsKey(canceller), 1)
	}
	l.expireBy(id.Deadline)
}

func cancelsKey(client []byte) []byte { return append([]byte{rowCancels}, client...) }

// readFence reports whether an ID has a fence, and whether its own client has asked for that.
func (l *Ledger) readFence(id ID) (fenced, cancelled bool) {
	if l.fences == 0 {
		return false, false
	}
	canceller, fenced := l.Rows.Get(id.key(rowFence))
	return fenced, len(canceller) > 0
}

// expireFences deletes some of the fences whose deadline has passed.
func (l *Ledger) expireFences() {
	if l.fences == 0 {
		return
	}
	var keys, cancellers [][]byte
	l.Rows.Scan([]byte{rowFence}, []byte{rowFence + 1}, func(key, canceller []byte) bool {
		if deadline := idOf(key).Deadline; deadline >= l.Time || len(keys) == expireStep {
			l.expireBy(deadline)
			return false
		}
		keys, cancellers = append(keys, bytes.Clone(key)), append(cancellers, bytes.Clone(canceller))
		return true
	})
	for i, key := range keys {
		l.Rows.Delete(key)
		l.fences--
		if len(cancellers[i]) > 0 {
			l.addTo(cancelsKey(cancellers[i]), -1)
		}
	}
}
