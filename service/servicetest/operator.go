package servicetest

import (
	"context"
	"crypto/rand"
	"path/filepath"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/governance"
)

// AddClient registers a new client key, as `tagma client add --rights` does, and opens a client with it.
// Every key may read. The other rights are "write", "admin", "proofs", "backup" and "delegate".
func (c *Cluster) AddClient(rights ...string) *client.Client {
	c.t.Helper()
	granted, err := directory.ParseRights(rights)
	c.must("add a client", err)
	name := "client-" + rand.Text()[:8]
	dir := filepath.Join(c.t.TempDir(), name)
	c.must("add a client", c.govern(func(ctx context.Context, conn *admin.Conn, o governance.Options) error {
		change, err := governance.Begin(ctx, conn, o)
		if err != nil {
			return err
		}
		parts, err := change.NewClient(dir, name)
		if err != nil {
			return err
		}
		return change.Execute(ctx, change.PutClients(parts, name, directory.Client{Rights: granted}))
	}))
	return c.open(dir)
}

// Upgrade puts a version of the machine in force, as `tagma upgrade --machine` does. Every node must be running
// a release that has this version; see [Cluster.Restart].
func (c *Cluster) Upgrade(version int) {
	c.t.Helper()
	c.must("upgrade the machine", c.govern(func(ctx context.Context, conn *admin.Conn, o governance.Options) error {
		view, err := conn.Directory(ctx)
		if err != nil {
			return err
		}
		upgrade := governance.NewUpgrade(conn, view, o)
		upgrade.Machine = version
		_, err = upgrade.Run(ctx)
		return err
	}))
}

// govern runs a command of the operator, which waits until its change is complete.
func (c *Cluster) govern(command func(context.Context, *admin.Conn, governance.Options) error) error {
	conn, err := admin.Open(c.operator())
	if err != nil {
		return err
	}
	defer conn.Close()
	return command(c.t.Context(), conn, governance.Options{Keys: admin.Keys{Operator: c.operator().Dir}, Timeout: patience})
}
