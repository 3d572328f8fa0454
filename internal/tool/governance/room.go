package governance

import (
	"context"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

// forecastRoom warns of a command whose copies will wait for disk space. Until a group has
// outgrown the floor, nodes do not declare the sizes of their disks.
func (c *Change) forecastRoom(ctx context.Context, after *directory.Snapshot, command directory.Command) {
	if !entryOf(command).copies || after.Balance == nil {
		return
	}
	var known scalesim.Keyspace
	if x, ok := command.(*directory.MoveKeyspace); ok {
		asking, cancel := sshagent.WithTimeout(ctx, min(c.options.Timeout, client.DefaultTimeout))
		defer cancel()
		k, err := c.conn.Keyspace(asking, c.Before.Owner(x.Keyspace).ID, x.Keyspace)
		if err != nil {
			return // the command may be what the group needs
		}
		known = scalesim.Keyspace{Position: directory.Position(x.Keyspace), Usage: directory.Usage{Bytes: k.Bytes}}
	}
	c.Report.FaultTolerance.ForecastRoom(ctx, after, health.AskSizes(ctx, c.conn, c.Before, c.options.Timeout), known)
}
