package recovercmd

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/machine"
)

// Program is what the commands need of the program that they are part of. Its functions make
// untrusted text safe for a terminal.
type Program struct {
	Name    string          // with which a command line begins
	Machine machine.Machine // nil: the key-value machine

	// JSON reports whether the output is to be JSON.
	JSON func() bool
	// Tell prints a result on standard output: the value if that is JSON, and otherwise the text.
	Tell func(value any, format string, args ...any) error
	// Notice prints a line on standard error, unless the output is JSON.
	Notice func(format string, args ...any)

	// TellCluster prints the nodes of the cluster that was created in a directory.
	TellCluster func(dir string, g *client.Genesis) error
	// ReportCluster returns the JSON value that says the same.
	ReportCluster func(dir string, g *client.Genesis) any

	// ClusterFlags adds --dir and --timeout, and any others that say how to reach the cluster.
	ClusterFlags func(cmd *cobra.Command, timeout time.Duration)
	// Connect runs use with a connection as those flags and an operator directory describe it.
	Connect func(operator string, use func(*admin.Conn) error) error
}

// say prints text that the JSON output has no place for.
func (p *Program) say(text string) error {
	if p.JSON() {
		return nil
	}
	return p.Tell(nil, "%s", text)
}
