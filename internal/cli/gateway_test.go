//go:build unix

package cli

import (
	"path/filepath"
	"strings"
	"syscall"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// checkSeveralKeyspaces serves the keyspaces other and third, which have a history, from one gateway.
func (c *cluster) checkSeveralKeyspaces() {
	key := filepath.Join(c.t.TempDir(), "confined")
	c.ok("", "client", "add", "--out", key, "--keyspaces", "other,third", "--rights", "admin")
	cli := c.cli().Env(longTimeout...)
	serve := []string{"gateway", "--dir", key, "--serve", "other=127.0.0.1:0", "--serve", "third=127.0.0.1:0"}
	cli.Expect(exitFailed, `may not use keyspace "fourth"`, append(serve, "--serve", "fourth=127.0.0.1:0")...)
	cli.Expect(exitFailed, `may not use keyspace "default"`, append(serve, "--listen", "127.0.0.1:0")...)
	p := cli.Start(append(serve, "--auto-compaction-mode", "revision", "--auto-compaction-retention", "1")...)
	for _, keyspace := range []string{"other", "third"} {
		if line := p.Stderr.Next(); !strings.Contains(line, `for keyspace "`+keyspace+`" at 127.0.0.1:`) {
			c.t.Errorf("the gateway said %q", line)
		}
		c.ok("", "put", "k", "v", "--keyspace", keyspace)
		c.ok("", "del", "k", "--keyspace", keyspace)
	}
	for _, keyspace := range []string{"other", "third"} {
		testcluster.Await(c.t, func() error {
			return cli.Run("get", "k", "--rev", "1", "--keyspace", keyspace).Check(exitFailed, "compacted")
		})
	}
	if err := p.Stop(syscall.SIGTERM); err != nil {
		c.t.Errorf("the gateway ended with %v", err)
	}
}
