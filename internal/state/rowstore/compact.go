package rowstore

// Compactor is the part of a Backend that returns disk space on request.
type Compactor interface {
	// DiskBytes estimates the disk space of the rows under a Span's prefix; 0 if unknown.
	DiskBytes(prefix []byte) int64
	// StartSegment closes the open segments. It is called by the goroutine that appends.
	StartSegment()
	// Compact rewrites spans without their deleted rows, in the background. It must not
	// be called while Compacting.
	Compact(spans ...Span)
	Compacting() bool
}

// SpaceReporter is a Compactor that can run out of disk space.
type SpaceReporter interface {
	// LackedSpace reports whether the last Compact has left a span unfinished for lack of disk space.
	LackedSpace() bool
}

// Span is the rows whose keys continue a prefix with a byte below 0xff.
type Span struct {
	Prefix    []byte
	LiveBytes int64 // roughly what a rewrite has to keep
}

// DiskBytes implements Compactor. A plain Store does not tell.
func (*emulated) DiskBytes([]byte) int64 { return 0 }

// StartSegment implements Compactor.
func (e *emulated) StartSegment() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.roll()
}

// Compact implements Compactor. A plain Store manages its own space.
func (*emulated) Compact(...Span) {}

// Compacting implements Compactor.
func (*emulated) Compacting() bool { return false }
