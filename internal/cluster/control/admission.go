package control

import "github.com/tagma-db/tagma/internal/base/codec"

// GetAdmission asks any node for its Admission. Builds that support only protocol 5 drop it.
type GetAdmission struct{}

// Tag implements Message.
func (*GetAdmission) Tag() uint8 { return 94 }

// Code implements codec.Value.
func (*GetAdmission) Code(*codec.Coder) {}

// The limits on a node's connections. The others in Admission.Reached are named by Limit.String.
const (
	ConnectionLimit = "connections" // it has refused or closed a connection of an allowed key
	HandshakeLimit  = "handshakes"  // a connection got no turn for its handshake
	CPULimit        = "cpu"         // it has turned away a connection to keep CPU time for the others
	ReleaseLimit    = "release"     // it has refused a program that lacks the protocol version in force
)

const maxReached = 32

// Admission is a node's own, unverifiable account of the clients that it serves, and of those that it does not.
type Admission struct {
	Connections    uint64 `json:"connections"`
	MaxConnections uint64 `json:"max_connections"` // that its memory budget allows
	Waiting        uint64 `json:"waiting"`         // connections, for their handshake
	// Reached names the limits that have made clients wait, or refused or cut them off, in the last 30 s.
	// A later build may send names that this one does not know.
	Reached []string    `json:"limits_reached,omitempty"`
	Spare   codec.Spare `json:"-"`
}

// Tag implements Message.
func (*Admission) Tag() uint8 { return 95 }

// Code implements codec.Value.
func (m *Admission) Code(c *codec.Coder) {
	codec.Numbers(c, &m.Connections, &m.MaxConnections, &m.Waiting)
	codec.List(c, &m.Reached, maxReached, func(name *string, c *codec.Coder) { c.Text(name) })
	m.Spare.Code(c)
}
