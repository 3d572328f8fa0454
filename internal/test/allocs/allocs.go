package allocs

import (
	"runtime"
	"runtime/metrics"
	"strings"
	"testing"
)

// Limit allows Fixed bytes, and PerByte for each byte of input.
type Limit struct{ PerByte, Fixed int }

var (
	// Default is for binary formats. Its worst case is a list of empty byte strings: 4 bytes
	// become a slice of 24, and append allocates a growing list about five times over.
	Default = Limit{PerByte: 32, Fixed: 64 << 10}
	// Text is for JSON and similar formats, whose elements can be as short as 2 bytes.
	Text = Limit{PerByte: 128, Fixed: 256 << 10}
)

func (l Limit) of(size int) uint64 { return slack * uint64(l.Fixed+l.PerByte*size) }

// Check fails the test if decode allocates more than the limit for an input of size bytes.
// It may call decode several times.
func Check(t testing.TB, size int, limit Limit, decode func()) {
	t.Helper()
	if used, ok := within(limit.of(size), decode); !ok {
		t.Fatalf("decoding %d bytes allocates %d, and the limit is %d", size, used, limit.of(size))
	}
}

// Decoder is Check for an input, and for variants of it with long lists, deep nesting and false
// lengths, which random changes rarely produce. Of many inputs, only a sample gets variants.
func Decoder[T []byte | string](t testing.TB, limit Limit, input T, decode func(T)) {
	t.Helper()
	try := func(raw []byte, variant string, at int) {
		t.Helper()
		input, allowed := T(raw), limit.of(len(raw))
		call := func() { decode(input) }
		if allocatedBy(call, estimated) <= allowed {
			return
		}
		if used, ok := within(allowed, call); !ok {
			t.Fatalf("decoding %d bytes (%s at offset %d) allocates %d, and the limit is %d", len(raw), variant, at, used, allowed)
		}
	}
	try([]byte(input), "unchanged", 0)
	target, _, _ := strings.Cut(t.Name(), "/")
	// The sample thins out as the variants of a target add up, so its cost grows only with the
	// square root of the number of inputs.
	s := sampled[target]
	if s.skipped++; s.skipped > s.bytes/thinningBytes {
		s.skipped = 0
		inflate([]byte(input), func(raw []byte, variant string, at int) {
			s.bytes += len(raw)
			try(raw, variant, at)
		})
	}
	sampled[target] = s
}

const thinningBytes = 16 << 20

// sampled has, for each fuzz target, the bytes of all variants and the inputs since the last one.
var sampled = map[string]struct{ bytes, skipped int }{}

// within takes the best of a few calls, because the runtime and caches allocate too.
func within(allowed uint64, call func()) (used uint64, ok bool) {
	for range 5 {
		if used = allocatedBy(call, exact); used <= allowed {
			return used, true
		}
	}
	return used, false
}

func allocatedBy(call func(), total func() uint64) uint64 {
	before := total()
	call()
	return total() - before
}

// exact stops the world.
func exact() uint64 {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.TotalAlloc
}

// estimated is cheap, but counts small objects only once their span is full.
func estimated() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
