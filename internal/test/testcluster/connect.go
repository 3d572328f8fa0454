package testcluster

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/server/fingerprint"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// Connect opens a client until the test ends. Its default timeout is a minute.
func Connect(t T, o client.Options) *client.Client {
	t.Helper()
	o.Timeout = cmp.Or(o.Timeout, time.Minute)
	c, err := client.Open(o)
	check(t, err)
	t.Cleanup(c.Close)
	return c
}

// Admin is Connect for a connection to the directory.
func Admin(t T, o client.Options) *admin.Conn {
	t.Helper()
	o.Timeout = cmp.Or(o.Timeout, time.Minute)
	conn, err := admin.Open(o)
	check(t, err)
	t.Cleanup(conn.Close)
	return conn
}

// AwaitLinks waits until a client is connected to exactly want nodes.
func AwaitLinks(t T, c *client.Client, want int) {
	t.Helper()
	Await(t, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
		defer cancel()
		probes, links := c.Probe(ctx), 0
		for _, p := range probes {
			if p.Connected {
				links++
			}
		}
		if links != want {
			return fmt.Errorf("want %d links, got %+v", want, probes)
		}
		return nil
	})
}

// Submit has the directory accept a command of the cluster's first operator. It does not wait
// until the groups have carried it out.
func (c *Cluster) Submit(conn *admin.Conn, command directory.Command) {
	c.t.Helper()
	c.submitting.Lock()
	defer c.submitting.Unlock()
	s, err := conn.Directory(context.Background())
	check(c.t, err)
	p, err := conn.Approve(s, command, files.PrivateKey(c.Key("operator")))
	check(c.t, err)
	check(c.t, conn.Submit(context.Background(), p))
}

// Upgrade enables the newest protocol version, and waits until every replica runs it. All nodes must be running.
func (c *Cluster) Upgrade() {
	c.t.Helper()
	o := c.Options
	o.Key = c.Key("operator")
	conn := Admin(c.t, o)
	c.Submit(conn, &directory.Upgrade{Upgrade: protocol.Upgrade{Version: protocol.Newest, Fingerprint: fingerprint.Of(protocol.Newest)}})
	Await(c.t, func() error {
		s, err := conn.Directory(context.Background())
		if err != nil {
			return err
		}
		for _, g := range s.LiveGroups() {
			for seat, m := range conn.Group(g.ID).ControlPlane().Versions(context.Background()) {
				if m.Active != protocol.Newest {
					return fmt.Errorf("seat %d of group %d runs protocol version %d", seat, g.ID, m.Active)
				}
			}
		}
		return nil
	})
}
