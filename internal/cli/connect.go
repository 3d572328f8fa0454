package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// adminFlags adds the flags of commands that address the whole cluster, unless
// clusterFlags has added them.
func (a *app) adminFlags(cmd *cobra.Command, timeout time.Duration) {
	if f := cmd.Flags(); f.Lookup("dir") == nil {
		f.StringVar(&a.dir, "dir", defaultDir, "the cluster's `directory`, or that of an operator or a client")
		f.Duration("timeout", timeout, "timeout for each operation")
		a.routing.add(cmd)
	}
}

// keys are the identities in --dir and, on commands that have it, --operator.
func (a *app) keys(operator string) admin.Keys { return admin.Keys{Dir: a.dir, Operator: operator} }

// adminOptions describe a connection to the whole cluster.
func (a *app) adminOptions(operator string) client.Options {
	return a.routing.apply(client.Options{Dir: a.keys(operator).ConnectionDir(), Timeout: a.timeout})
}

// withConn runs use with a connection to the whole cluster.
func (a *app) withConn(operator string, use func(*admin.Conn) error) error {
	if err := a.checkTimeout(); err != nil {
		return err
	}
	return a.keys(operator).Connect(a.adminOptions(operator), use)
}

func (a *app) checkTimeout() error {
	if a.timeout <= 0 {
		return usage("use a duration such as 5s", "--timeout %v is not positive", a.timeout)
	}
	return nil
}

// clusterView is a connection with the newest directory that it could get.
type clusterView struct {
	*directory.Snapshot
	conn    *admin.Conn
	warning string // see admin.Conn.View
}

func viewOf(ctx context.Context, conn *admin.Conn) (clusterView, error) {
	s, warning, err := conn.View(ctx)
	return clusterView{s, conn, warning}, err
}

// viewCmd completes cmd as a command that only reads. It works without group 0.
func (a *app) viewCmd(cmd *cobra.Command, show func(ctx context.Context, v clusterView, args []string) error) *cobra.Command {
	a.adminFlags(cmd, client.DefaultTimeout)
	if cmd.Args == nil {
		cmd.Args = args(0, 0, "no arguments")
	}
	if cmd.Name() == "ls" {
		cmd.Aliases = []string{"list"}
	}
	cmd.RunE = func(cmd *cobra.Command, given []string) error {
		return a.withConn("", func(conn *admin.Conn) error {
			v, err := viewOf(cmd.Context(), conn)
			if err != nil {
				return err
			}
			run := func() error {
				if v.warning != "" {
					a.notice("%s", v.warning)
				}
				return show(cmd.Context(), v, given)
			}
			if changes, _ := cmd.Flags().GetBool("yes"); changes { // false where there is no such flag
				return blameInterruption(cmd.Context(), run())
			}
			return a.observe(cmd.Context(), run)
		})
	}
	return cmd
}

// notice prints a line for people on standard error.
func (a *app) notice(format string, args ...any) {
	if a.format != "json" {
		_ = printLine(a.err, "%s", a.fitAdvice(fmt.Sprintf(format, args...))) // there is nowhere to report a failure
	}
}

// listing is text whose tab-separated cells are aligned when it is printed.
type listing struct{ strings.Builder }

func (l *listing) line(format string, args ...any) { fmt.Fprintf(&l.Builder, format+"\n", args...) }

// printListing prints the text, or with -w json a value that says the same.
func (a *app) printListing(text *listing, value any) error {
	if a.format == "json" {
		return a.writeReport(value)
	}
	w := tabwriter.NewWriter(a.out, 0, 0, 2, ' ', 0)
	if _, err := io.WriteString(w, escapeControls(a.fitAdvice(text.String()))); err != nil {
		return err
	}
	return w.Flush()
}
