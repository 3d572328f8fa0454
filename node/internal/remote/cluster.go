package remote

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/transport"
)

// Cluster is a connection to a running cluster, with the key that it uses.
type Cluster struct {
	Conn      *admin.Conn
	Identity  *transport.Identity
	Timeout   time.Duration // of each step
	addresses map[int]string
}

// Dial connects to a cluster. The caller closes Conn.
func Dial(o client.Options) (c *Cluster, err error) {
	c = &Cluster{addresses: o.Addresses, Timeout: cmp.Or(max(o.Timeout, 0), 30*time.Second)}
	o.Timeout = c.Timeout
	if c.Conn, err = admin.Open(o); err != nil {
		return nil, err
	}
	if c.Identity, err = c.Conn.Identity(); err != nil {
		c.Conn.Close()
		return nil, err
	}
	return c, nil
}

// Machine asks group 0 which machine it runs. Without an answer, a restore infers it from the rows.
func (c *Cluster) Machine(ctx context.Context) machineid.ID {
	root := c.Conn.Group(0)
	g := machineid.Group{Config: root.Config(), Members: root.ControlPlane().Members(), Identity: c.Identity, Addresses: map[int]string{}}
	for seat, id := range root.ControlPlane().NodeIDs() {
		g.Addresses[seat] = c.addresses[id]
	}
	ctx, cancel := sshagent.WithTimeout(ctx, c.Timeout)
	defer cancel()
	return g.Ask(ctx)
}

// DialMember opens a link of its own to one member of a group.
func (c *Cluster) DialMember(s *directory.Snapshot, member placement.Node, inbox *transport.Inbox) *transport.Link {
	id := slices.IndexFunc(s.Nodes, func(n *directory.Node) bool { return n.Key == member.Key })
	return transport.Dial(transport.DialOptions{Address: cmp.Or(c.addresses[id], member.Address), Want: member.Key, Identity: c.Identity, Inbox: inbox})
}
