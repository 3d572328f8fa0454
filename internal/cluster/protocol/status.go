package protocol

import (
	"strconv"
	"strings"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// Query asks a member for its Status. Like an order, it is sent as an unordered
// read of the cluster keyspace, which a build that knows only version 1 refuses.
const Query = "protocol status"

// Bounds of a Status.
const (
	maxVersions = 256
	maxText     = 512 // bytes
)

// Status is a member's answer to Query or to an order. Apart from Consent it is
// an unsigned claim.
type Status struct {
	Active       int           // version of the state that the member has executed
	Fingerprints []wire.Digest // by supported version, from Oldest; 1 to maxVersions
	Build        string        // release or commit of the binary, for display
	Consent      []byte        // the answer to an order that was accepted
	Refusal      string        // the answer to an order that was not
	// LastCommand is what the next proposal must name, from a member of group 0 with a directory.
	LastCommand wire.Digest

	// These are zero if the member's program has only the first version of its machine.
	ActiveMachine int          // like Active
	Machines      MachineRange // that the member's program supports
}

// Encode returns the status in its wire form. Long texts are truncated.
func (s Status) Encode() []byte {
	var w wire.Writer
	w.U16(uint16(s.Active))
	w.U16(uint16(len(s.Fingerprints)))
	for _, f := range s.Fingerprints {
		w.Raw(f[:])
	}
	w.Bytes([]byte(s.Build[:min(len(s.Build), maxText)]))
	w.Bytes(s.Consent)
	w.Bytes([]byte(s.Refusal[:min(len(s.Refusal), maxText)]))
	w.Raw(s.LastCommand[:])
	if s.Machines.Newest > 1 {
		w.U16(uint16(s.ActiveMachine))
		w.U16(uint16(s.Machines.Oldest))
		w.U16(uint16(s.Machines.Newest))
	}
	return w.B
}

// DecodeStatus reads a member's answer. It ignores trailing bytes, so that later
// builds can add fields, and makes the texts safe to print.
func DecodeStatus(b []byte) (Status, error) {
	r := wire.NewReader(b)
	s := Status{Active: int(r.U16())}
	for range r.Count(maxVersions, len(wire.Digest{})) {
		s.Fingerprints = append(s.Fingerprints, r.Digest())
	}
	s.Build = printable(r.Bytes(maxText))
	s.Consent = r.Bytes(auth.SignatureSize)
	s.Refusal = printable(r.Bytes(maxText))
	if r.Left() >= len(s.LastCommand) { // builds of protocol 2 end before it
		s.LastCommand = r.Digest()
	}
	if r.Left() >= 3*2 {
		active, machines := int(r.U16()), MachineRange{int(r.U16()), int(r.U16())}
		if machines.Valid() && machines.Newest > 1 {
			s.ActiveMachine, s.Machines = active, machines
		}
	}
	if s.Active < Oldest || s.Active > len(s.Fingerprints) {
		r.Fail()
	}
	return s, r.Err()
}

func printable(text []byte) string {
	return strings.Map(func(c rune) rune {
		if !strconv.IsPrint(c) {
			return '?'
		}
		return c
	}, strings.ToValidUTF8(string(text), "?"))
}
