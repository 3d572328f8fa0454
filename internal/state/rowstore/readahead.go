package rowstore

// ReadAheader is a Backend on a disk that can serve many reads at once.
type ReadAheader interface {
	// ReadsAreSlow reports whether many recent reads have had to wait for the disk.
	ReadsAreSlow() bool
	// ReadAhead calls read for each number below count, on several goroutines, and waits for them.
	ReadAhead(count int, read func(i int))
}

// SlowDisk returns nil unless reading ahead would save time now. With warm caches it only costs CPU time.
func SlowDisk(nodes Nodes) ReadAheader {
	if disk, ok := nodes.(ReadAheader); ok && disk.ReadsAreSlow() {
		return disk
	}
	return nil
}
