package machine

// Bumper is a Machine whose versions clients store, to resume a watch or to fence a lock.
// A recovery that may have lost writes moves them on, so that none is used a second time.
type Bumper interface {
	Machine
	// Bump advances the version of one keyspace to b.Next of it, and changes no stored
	// value. It runs once, on the recovered rows. For keyspaces without rows see Call.Floor.
	Bump(rows Rows, b Bump)
}

// Bump says how far versions advance. The zero value changes nothing.
type Bump struct {
	By      uint64 // is added to each version
	To      uint64 // if By is 0, replaces each lower version and is added to any other
	Compact bool   // the history before the new version is compacted
}

// MaxBump bounds By, To and Call.Floor, so that versions cannot overflow.
const MaxBump = 1 << 61

// Next returns what becomes of a version.
func (b Bump) Next(version uint64) uint64 {
	if b.By == 0 && version < b.To {
		return max(version, min(b.To, MaxBump))
	} else if b.By == 0 {
		b.By = b.To
	}
	return max(version, min(version+min(b.By, MaxBump), MaxBump))
}

// BumpTarget returns the default of Bump.To at a time in milliseconds since 1970. It rises
// by 100,000 a second, which is faster than a keyspace's version. So it also exceeds the
// versions of earlier recoveries, even of those from the same backup. It stays below
// 10^14 until 2056, so clients that keep numbers as floats print it exactly.
func BumpTarget(now int64) uint64 {
	const start = 1_735_689_600_000 // 2025
	return 1_000_000_000 + 100*uint64(max(0, now-start))
}
