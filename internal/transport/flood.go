package transport

import (
	"errors"
	"net/netip"

	"github.com/tagma-db/tagma/internal/base/admission"
)

// helloPatience is how long a connection from a flooding network may have been silent in the
// kernel's queue before its hello is whole. An accepted one keeps its place for as long.
const helloPatience = admission.MinUnproven * admission.CrowdPause

// A screened listener returns these for a connection that it has closed.
var (
	errStalled = errors.New("no TLS hello from a network with too many connections")
	errReset   = errors.New("connection reset before it was accepted")
)

// busyAlert is the record that crypto/tls sends when Server.greet refuses: a fatal internal_error.
var busyAlert = []byte{21, 3, 3, 0, 2, 2, 80}

// sayBusy tells the dialer of a connection whose hello has not arrived why that is closed. It does not block.
func (s *socket) sayBusy() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.raw != nil {
		_, _ = s.raw.write(busyAlert) // it is closed in any case
	}
}

// flood is what a screened listener knows of a flood. Only the accept loop uses it.
type flood struct {
	from netip.Prefix // the network that last lost a connection
}
