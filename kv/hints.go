package kv

import "github.com/tagma-db/tagma/internal/state/keyscan"

// Hints implements keyscan.Hinter for the single keys of an operation, in both branches of a transaction.
func (changeSource) Hints(to []keyscan.Hint, b []byte) []keyscan.Hint {
	d := lenientDecoder()
	op, err := d.decode(b)
	if err != nil {
		return to
	}
	return appendHints(to, op)
}

func appendHints(to []keyscan.Hint, op Op) []keyscan.Hint {
	switch op := withoutTable(bare(op)).(type) {
	case Put:
		return appendKeyHint(to, Interval{Key: op.Key}, op.PrevKV || op.IgnoreValue)
	case Range:
		return appendKeyHint(to, op.Interval, !op.KeysOnly && !op.CountOnly)
	case DeleteRange:
		return appendKeyHint(to, op.Interval, op.PrevKV)
	case Prepare:
		return appendHints(to, op.Part)
	case ReadPart:
		return appendHints(to, op.Part)
	case Txn:
		for _, c := range op.Compares {
			to = appendKeyHint(to, c.Interval, c.Target == TargetValue)
		}
		for _, branch := range [][]Op{op.Then, op.Else} {
			for _, inner := range branch {
				to = appendHints(to, inner)
			}
		}
	}
	return to
}

// appendKeyHint announces the lookup of a single key's newest version, and perhaps of its far value.
func appendKeyHint(to []keyscan.Hint, keys Interval, value bool) []keyscan.Hint {
	if !keys.single() {
		return to
	}
	h := keyscan.Hint{Prefix: stem(keys.Key), Rest: suffixSize, Value: true}
	if value {
		h.Then = farRowOf
	}
	return append(to, h)
}

// farRowOf returns the key of the change row that holds a version's value, or nil if the value is near.
func farRowOf(version []byte) []byte {
	if _, revision, sub, kind := splitVersion(version); isFar(kind) {
		return changeKey(revision, sub)
	}
	return nil
}

// announceSweep announces the rows that sweepOne deletes, which lie all over the keyspace.
func (s *store) announceSweep(changes []retired, pass *keyPass) {
	rows, ok := s.rows.(keyscan.ReadAheader)
	if !ok {
		return
	}
	rows.ReadAhead(func(yield func(keyscan.Hint) bool) {
		for _, c := range changes {
			if c.replaced == nil {
				continue
			}
			if !pass.removed(c) && !yield(keyscan.Hint{Prefix: c.replaced}) {
				return
			}
			if far := farRowOf(c.replaced); far != nil && !yield(keyscan.Hint{Prefix: far}) {
				return
			}
		}
	})
}
