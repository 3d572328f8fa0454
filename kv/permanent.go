package kv

// In a permanent keyspace (machine.Call.Permanent), every version stays readable at its revision, whatever clients send:
//
//   - It refuses the operations that delete history, and those that skip revisions, because enough gaps merge (gap.go).
//   - A shard keeps its history for ever, whatever its period (retention.go).
//   - The descriptor of a table, and its entry in the index, stay as they are (definition.go).
//   - Nobody enables authentication (users.go), because root could then keep every reader out.
//   - An entry that was put with the right create is neither replaced nor deleted.
//
// A key with write may put and delete the other entries. That adds a version which names its writer.

// CheckErase returns a read that is refused like a Compact or a Drop, and does nothing.
func CheckErase() Access {
	return Access{Do: AccessCheck, Role: Root, Permission: Permission{Read: true, Write: true}}
}

// erases reports whether a permanent keyspace refuses an operation. That is checked
// before the rights, so that nobody is told to get one that would not help.
func erases(op Op) bool {
	switch op := bare(op).(type) {
	case Compact, Drop, Skip, Replay:
		return true
	case Access:
		return op.Do == AccessCheck && len(op.Interval.Key) == 0 && op.Read && op.Write
	}
	return false
}

// checkCreated refuses to replace or delete keys of a permanent keyspace if one was put with the right create.
func (s *store) checkCreated(keys Interval) Code {
	if !s.permanent {
		return CodeOK
	}
	created := false
	s.visit(keys, s.revision, func(r row) bool {
		if created = writerOf(r.record()).Created; !keys.single() {
			s.spend(loadedRows)
		}
		return !created
	})
	switch {
	case created:
		return CodePermanent
	case s.left < 0:
		return CodeTooManyRows
	}
	return CodeOK
}

// leasesPermanentKey reports whether a put would make a key of a permanent keyspace expire that was written to stay.
func (s *store) leasesPermanentKey(op Put) bool {
	if op.Lease == 0 || !s.permanent {
		return false
	}
	r, exists := s.definition().stored(op.Key)
	return exists && !isLeased(r.kind)
}
