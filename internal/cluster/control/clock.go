package control

import "github.com/tagma-db/tagma/internal/base/codec"

// A member polls the clocks of its group with a GetVitals whose nonce begins with clockPollMark.
// Earlier releases answer that with their Vitals, which have their clock, and so never meet a
// message that they do not know. This one answers with a Clock.
const (
	clockPollMark  = 0x636c6f63 << 32
	clockPollAlert = 1 << 31
)

// ClockPoll is what the nonce of such a question says.
type ClockPoll struct {
	Boot   uint8 // of the asker, so that it ignores answers to its previous process
	Serial uint16
	Alert  bool // the receiver should poll too
}

// Nonce encodes the poll.
func (p ClockPoll) Nonce() uint64 {
	nonce := clockPollMark | uint64(p.Boot)<<16 | uint64(p.Serial)
	if p.Alert {
		nonce |= clockPollAlert
	}
	return nonce
}

// ClockPollOf decodes a nonce, and reports whether it is that of a poll.
func ClockPollOf(nonce uint64) (ClockPoll, bool) {
	p := ClockPoll{Boot: uint8(nonce >> 16), Serial: uint16(nonce), Alert: nonce&clockPollAlert != 0}
	return p, p.Nonce() == nonce
}

// Clock is a member's answer to a ClockPoll, in Unix milliseconds.
type Clock struct {
	Host             int64 // its host's clock
	Earliest, Latest int64 // its time in the group now and after the step that it intends, in ascending order
}

// Tag implements Message.
func (*Clock) Tag() uint8 { return 141 }

// Code implements Message.
func (m *Clock) Code(c *codec.Coder) { codec.Numbers(c, &m.Host, &m.Earliest, &m.Latest) }
