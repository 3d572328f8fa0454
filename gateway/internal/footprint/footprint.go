package footprint

import "bytes"

const (
	// MaxDepth bounds nesting, for which decoders use their stack. The store accepts 129
	// nested transactions, and each takes two levels in protobuf and three in JSON.
	MaxDepth = 400
	// MaxBytes leaves room for a transaction with 16,384 entries in each list, the most that the store accepts.
	MaxBytes = 256 << 20

	messageBytes = 512  // a struct, its operation and its part of the response
	entryBytes   = 128  // an entry of a list, and the arrays that the list has outgrown
	levelBytes   = 1024 // of stack
)

// Size is the footprint of a message.
type Size struct {
	Bytes int64
	Depth int // the deepest nesting
}

// Excessive reports whether no valid request has so many elements or levels.
func (s Size) Excessive() bool { return s.Bytes > MaxBytes || s.Depth > MaxDepth }

func (s *Size) reach(depth int) {
	if depth > s.Depth {
		s.Depth, s.Bytes = depth, s.Bytes+levelBytes
	}
}

// HeaderField is the footprint of a header's name and value, which have length bytes together.
func HeaderField(length int) int { return 256 + 4*length }

// HeaderText is the footprint of any part of the header of an HTTP/1 request. Each line can
// become an entry of a map, and so can each name in the list of trailers.
func HeaderText(p []byte) int {
	return 8*len(p) + 384*(bytes.Count(p, []byte("\n"))+bytes.Count(p, []byte(",")))
}
