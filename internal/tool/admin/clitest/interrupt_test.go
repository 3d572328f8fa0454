package clitest

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/governance"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// checkInterruption cancels the steps of operator commands on a healthy cluster.
func (c *cluster) checkInterruption(conn *admin.Conn) {
	s, err := conn.Directory(c.t.Context())
	c.check(err)
	ctx, cancel := context.WithCancel(c.t.Context())
	cancel()
	replace := &directory.ReplaceNode{ID: 1, With: s.Nodes[1].Identity}
	for _, command := range []directory.Command{replace, &directory.Resize{Size: 4}, &directory.Condemn{}} {
		if err := governance.Check(ctx, health.Preview{Conn: conn, Before: s, After: s, Timeout: time.Minute}, command); !errors.Is(err, context.Canceled) {
			c.t.Errorf("the check of %T after Ctrl-C: %v", command, err)
		}
	}
	err = governance.Wait(ctx, conn, replace, func(_ *directory.Snapshot, remaining string) { c.t.Errorf("progress after Ctrl-C: %s", remaining) })
	if err != nil && (!client.Unknown(err) || !strings.Contains(err.Error(), "interrupted")) {
		c.t.Errorf("the wait after Ctrl-C: %v", err)
	}
}
