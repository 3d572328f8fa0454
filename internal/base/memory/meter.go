package memory

import "context"

// Meter limits the memory of one call of a server. It is safe for concurrent use.
type Meter interface {
	// Reserve takes bytes, or refuses them with an error. A negative number returns bytes, and never fails.
	Reserve(bytes int) error
}

type meterKey struct{}

// WithMeter returns a context whose Holds count against m.
func WithMeter(ctx context.Context, m Meter) context.Context {
	return context.WithValue(ctx, meterKey{}, m)
}

// MeterOf returns the Meter of a context, or nil.
func MeterOf(ctx context.Context) Meter {
	m, _ := ctx.Value(meterKey{}).(Meter)
	return m
}

// Allowance is the size up to which a Hold reserves nothing, and so is never refused. A
// server counts it in the fixed cost of a call.
const Allowance = 4 << 10

// Hold is the memory of one buffer or list of a call. It is not safe for concurrent use.
type Hold struct {
	ctx            context.Context
	size, reserved int
}

// NewHold returns an empty Hold. It has no limit unless ctx has a Meter.
func NewHold(ctx context.Context) Hold { return Hold{ctx: ctx} }

// Set changes the size, or returns the Meter's refusal and changes nothing. Shrinking never fails.
func (h *Hold) Set(bytes int) error {
	want := bytes
	if bytes <= Allowance {
		want = 0
	}
	if want != h.reserved {
		if m := MeterOf(h.ctx); m != nil {
			if err := m.Reserve(want - h.reserved); err != nil {
				return err
			}
		}
	}
	h.size, h.reserved = bytes, want
	return nil
}

// Add is Set for a difference.
func (h *Hold) Add(bytes int) error { return h.Set(h.size + bytes) }

// AtLeast is Set for a buffer that never shrinks.
func (h *Hold) AtLeast(bytes int) error { return h.Set(max(h.size, bytes)) }

// Release empties the Hold, which can then be used again.
func (h *Hold) Release() { _ = h.Set(0) }
