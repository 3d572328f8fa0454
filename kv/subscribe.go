package kv

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/rowdigest"
	"github.com/tagma-db/tagma/machine"
)

// A subscription that starts further back than this must read first, as any slow watcher does.
const (
	historyRevisions = 1 << 13
	historyBytes     = 8 << 20
)

// ChangeSource gives Tagma's replicas what they need to serve subscriptions. It is not meant for applications.
func (Machine) ChangeSource() changes.Source { return changeSource{} }

type changeSource struct{}

func (changeSource) HeadKey() []byte { return headKey }

func (changeSource) DecodeHead(value []byte) changes.Head {
	h := decodeHead(value, value != nil)
	number, enabled := h.storedRules() // these also change when a shard splits
	return changes.Head{Revision: h.revision, Compacted: h.compacted, Rules: changes.Rules{Number: number, Enabled: enabled}}
}

func (changeSource) Authorize(rows machine.Rows, call machine.Call, ranges []changes.Span, loggedIn bool) (changes.Grant, []byte, bool) {
	s := newStore(rows, readHead(rows), call)
	s.loggedIn = loggedIn
	op, code := s.judgeSubscription(call)
	if code != CodeOK {
		return changes.Grant{}, Result{Code: code}.Encode(), false
	}
	g := changes.Grant{Previous: op.PrevKV, From: op.From.Revision}
	g.Spans = changes.Intersect(ranges, changes.Merge([]changes.Span{changes.SpanOf(op.Keys.Key, op.Keys.End)}))
	if code := s.checkGrants(readOfSpans(g.Spans)); code != CodeOK {
		return changes.Grant{}, Result{Code: code}.Encode(), false
	}
	if s.rights != nil {
		readable := make([]changes.Span, len(s.rights.read))
		for i, r := range s.rights.read {
			readable[i] = changes.Span{Lo: r.lo, Hi: r.hi}
		}
		g.Spans = changes.Intersect(g.Spans, readable)
	}
	if s.enabled {
		g.Terms = changes.Terms{User: s.userName, Delegate: s.delegate, Generation: s.loginPolicy.Generation,
			Login: s.login, Period: uint64(s.period)}
	}
	return g, Result{Reply: ChangesReply{Next: op.From}}.Encode(), true
}

// readOfSpans returns a transaction that needs the same grants as a subscription to some keys.
func readOfSpans(list []changes.Span) (txn Txn) {
	for _, span := range list {
		var read Range
		read.Key, read.End = span.Interval()
		txn.Then = append(txn.Then, read)
	}
	return txn
}

// judgeSubscription applies the checks of run, apart from the grants, to a read of changes, and returns that read.
func (s *store) judgeSubscription(call machine.Call) (KeyChanges, Code) {
	op, err := decodeCall(s.rows, call)
	if err != nil {
		return KeyChanges{}, err.(Code)
	}
	var read KeyChanges
	switch op := bare(op).(type) {
	case Changes:
		read = KeyChanges{Changes: op, Keys: Interval{End: []byte{0}}}
	case KeyChanges:
		read = op
	default:
		return read, CodeMalformed
	}
	if read.Writers { // pushed events have none
		return read, CodeMalformed
	}
	op, code := s.enterShard(op)
	if code == CodeOK {
		_, code = s.judge(op)
	}
	return read, code
}

func (changeSource) History(rows machine.Rows, call machine.Call, from int64, previous bool, o changes.Observer) bool {
	s := newStore(rows, readHead(rows), call)
	// The replicas that executed the compacted revision with a subscriber have its previous values. This one has not.
	lacksPrevious := previous && from == s.compacted
	if from < s.compacted || lacksPrevious || s.resumesInGap(from) || s.revision-from >= historyRevisions {
		return false
	}
	for _, p := range s.pending() {
		if p.next.revision >= from && p.next.revision <= s.revision {
			o.DeleteDeferred(p.next.revision, p.span())
		}
	}
	if from > s.revision {
		return true
	}
	room, unmetered := historyBytes, rows
	if r, ok := rows.(changes.ObservedRows); ok {
		unmetered = r.Unmetered()
	}
	rows.Scan(changeKey(max(from, 0), 0), changeKey(s.revision+1, 0), func(row, value []byte) bool {
		var at Position
		at.Revision, at.Sub = splitChangeKey(row)
		_, _, key, _ := splitChange(value)
		room -= 64 + len(value)
		if selected, wantsPrevious := o.Selects(at.Revision, key); selected {
			x := s.pastChange(at, value, wantsPrevious)
			x.report(rows, unmetered, o)
			room -= (&Event{KV: KV(x.Pair), Prev: (*KV)(x.Previous)}).size()
		}
		return room >= 0
	})
	return room >= 0
}

func (p *pendingDelete) span() changes.Span { return changes.SpanOf(p.keys.Key, p.keys.End) }

// observedChange is an event without what the change rows of its far values have to add.
type observedChange struct {
	changes.Event
	row, previousRow []byte // the keys of those rows, or nil
}

// setPrevious takes the previous pair from its version row.
func (x *observedChange) setPrevious(r row) {
	p := &changes.Pair{Key: x.Pair.Key, Mod: r.mod}
	p.Create, p.Version, p.Lease, p.Value = meta(r.kind, r.record())
	if x.Previous, p.Value = p, bytes.Clone(p.Value); isFar(r.kind) {
		x.previousRow = changeKey(r.mod, r.sub)
	}
}

// report completes the event, and gives it to an observer.
// The previous value comes from rows, and the digests from unmetered, so that no value is paid for twice.
func (x *observedChange) report(rows, unmetered machine.Rows, o changes.Observer) {
	if x.row != nil {
		x.Row.Digest, _ = changeDigest(unmetered, x.row)
	}
	if x.previousRow != nil {
		digest, _ := changeDigest(unmetered, x.previousRow)
		stored, ok := (&store{rows: rows}).borrow(x.previousRow) // valid until the next call of the rows
		x.Previous.Value = farValue(stored, ok)
		x.PreviousRow = &rowdigest.Row{Head: rowdigest.Head(stored), Digest: digest}
	}
	o.Changed(x.Event)
}

// pastChange is event for an observer.
func (s *store) pastChange(at Position, value []byte, previous bool) *observedChange {
	x := &observedChange{}
	if kind, replaced, _, _ := splitChange(value); isFar(kind) {
		x.row, x.Row = changeKey(at.Revision, at.Sub), &rowdigest.Row{Head: changeHead(kind, replaced)}
	}
	e := s.event(at, value, Changes{})
	if x.Deleted, x.Pair = e.Deleted, changes.Pair(e.KV); previous && s.mayHavePrevious(&e) {
		s.visit(Interval{Key: e.KV.Key}, at.Revision-1, func(r row) bool {
			x.setPrevious(r)
			return false
		})
	}
	return x
}

// observeChange precedes the write of a change, and returns nil unless a subscriber wants it. It
// reads no row unless one of them wants the previous value.
func (s *store) observeChange(pair *KV, deleted bool) *observedChange {
	o := changes.ObserverOf(s.rows)
	if o == nil {
		return nil
	}
	revision := s.revision + 1
	selected, previous := o.Selects(revision, pair.Key)
	if !selected {
		return nil
	}
	x := &observedChange{Event: changes.Event{Deleted: deleted, Pair: changes.Pair{Key: pair.Key}}}
	if !deleted {
		x.Pair = changes.Pair(*pair)
	}
	x.Pair.Mod = revision
	if previous && (deleted || pair.Version > 1) {
		if r, ok := versionBefore(s.rows.(changes.ObservedRows).Unmetered(), pair.Key, revision); ok {
			x.setPrevious(r)
		}
	}
	return x
}

// reportChange follows the write, so that the rows hash a far value once for its event and for the checkpoint.
func (s *store) reportChange(x *observedChange, kind byte, replaced suffix) {
	if isFar(kind) {
		x.row, x.Row = changeKey(s.revision+1, s.changes), &rowdigest.Row{Head: changeHead(kind, replaced)}
	}
	rows := s.rows.(changes.ObservedRows).Unmetered()
	x.report(rows, rows, changes.ObserverOf(s.rows))
}

// versionBefore returns what a visit will find for the revision before the one that is being written.
// It need not consider pending deletes, because a write to a key stores its pending tombstone first.
func versionBefore(rows machine.Rows, key []byte, revision int64) (r row, found bool) {
	name, stored, found := rows.First(stem(key), suffixSize)
	if !found {
		return r, false
	}
	_, mod, sub, kind := splitVersion(name)
	if mod >= revision { // this revision has changed the key before
		found = false
		rows.Scan(at(stem(key), revision-1), past(stem(key)), func(name, value []byte) bool {
			_, mod, sub, kind = splitVersion(name)
			stored, found = bytes.Clone(value), true
			return false
		})
	}
	return row{mod: mod, sub: sub, kind: kind, stored: stored}, found && kind != kindTombstone
}

// observeDeferredDelete tells the keyspace's subscribers of a delete whose events come later.
func (s *store) observeDeferredDelete(p *pendingDelete) {
	if o := changes.ObserverOf(s.rows); o != nil {
		o.DeleteDeferred(p.next.revision, p.span())
	}
}

// observeLogout ends subscriptions: see changes.Observer.
func (s *store) observeLogout(user string, client []byte) {
	if o := changes.ObserverOf(s.rows); o != nil {
		o.LoggedOut(user, client)
	}
}
