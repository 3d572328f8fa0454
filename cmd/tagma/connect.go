package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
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

// keyUse returns the role of the key of dir. A directory that has not seen its key
// registered yet has the role in its public part.
func keyUse(dir string, known *directory.Copy, key auth.PublicKey) directory.KeyUse {
	use := known.Key(key)
	if part, err := files.ReadPart(dir); err == nil && use.Role == directory.Unknown {
		use.Role = part.Role
	}
	return use
}

// lacksClientKey reports whether --dir has no identity that may read data, but at
// most that of an operator or a node.
func (a *app) lacksClientKey() bool {
	dir, err := client.FindFolder(a.dir)
	if err != nil {
		return true
	}
	key, errKey := client.ReadKey(filepath.Join(dir, client.KeyFile))
	_, known, err := files.ReadKnown(dir)
	if errKey != nil || err != nil {
		return false // opening the client explains it
	}
	role := keyUse(dir, known, auth.NewSigner(key).Public()).Role
	return role == directory.OperatorKey || role == directory.NodeKey
}

// connectionDir chooses the identity with which a command connects: the operator's
// where the cluster is known to admit it, and otherwise the client's in --dir.
func (a *app) connectionDir(operatorFlag string) string {
	operator := a.operatorDir(operatorFlag)
	dir, err := client.FindFolder(a.dir)
	if err != nil || dir != operator && files.PreferOperator(operator, dir) {
		return operator
	}
	return dir
}

// withConn connects to the cluster with the identity in dir, which comes from
// connectionDir. What it learns is recorded there and in the client directory of --dir.
func (a *app) withConn(dir string, use func(*admin.Conn) error) error {
	if a.timeout <= 0 {
		return usage("use a duration such as 5s", "--timeout %v is not positive", a.timeout)
	}
	if !files.Exists(dir, client.GenesisFile) {
		if files.Exists(dir, files.PartFile) {
			return advice.Refuse("install it with `tagma adopt`", "%s has no genesis yet", dir)
		}
		return advice.Refuse("run `tagma demo`, or name the directory with --dir or TAGMA_DIR", "there is no cluster in %s", a.dir)
	}
	conn, err := admin.Open(a.routing.apply(client.Options{Dir: dir, Timeout: a.timeout}))
	if err != nil {
		return err
	}
	defer conn.Close()
	err = use(conn)
	dirs := []string{dir}
	if other, missing := client.FindFolder(a.dir); missing == nil && other != dir {
		if errors.Is(err, client.ErrDenied) { // the operator was removed
			return a.withConn(other, use)
		}
		dirs = append(dirs, other)
	}
	for _, dir := range dirs {
		if !files.Exists(dir, files.FormatFile) { // a node keeps its own history
			_ = conn.SaveHistory(dir) // the directory may be read-only
		}
	}
	return err
}

// clusterView is a connection with the newest directory that it could get.
type clusterView struct {
	*directory.Snapshot
	conn *admin.Conn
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
		return a.withConn(a.connectionDir(""), func(conn *admin.Conn) error {
			s, warning, err := conn.View(cmd.Context())
			if err != nil {
				return err
			}
			if warning != "" {
				a.notice("%s", warning)
			}
			run := func() error { return show(cmd.Context(), clusterView{s, conn}, given) }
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
		_ = printLine(a.err, format, args...) // there is nowhere to report a failure
	}
}

// listing is text whose tab-separated cells are aligned when it is printed.
type listing struct{ strings.Builder }

func (l *listing) line(format string, args ...any) { fmt.Fprintf(&l.Builder, format+"\n", args...) }

// printListing prints the text, or with -w json a value that says the same.
func (a *app) printListing(text *listing, value any) error {
	if a.format == "json" {
		return writeJSON(a.out, value)
	}
	w := tabwriter.NewWriter(a.out, 0, 0, 2, ' ', 0)
	if _, err := io.WriteString(w, escapeControls(text.String())); err != nil {
		return err
	}
	return w.Flush()
}
