package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/governance"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/node"
)

const keyspaceRestoreHelp = `Given a backup and --keyspace or --table, restore only that, with its leases,
into the running cluster in --dir. This needs the approval of the operators, and --yes if
the target has data. The target serves until all rows have arrived, and pauses for the
switch; then its revision has jumped, and its watchers get an error. If the upload is
interrupted, run the command again within 10 minutes, or the restore cancels itself.

The target keeps its present users and roles, and a copy made with --as gets the
users and roles of its original. Those of the backup return only with --restore-access, or
if neither exists. Without --yes, the command then names them. All logins there end.`

// keyspaceRestoreFlags registers the flags that only the restore of a keyspace or table has.
func keyspaceRestoreFlags(cmd *cobra.Command, r *node.KeyspaceRestore) {
	f := cmd.Flags()
	f.Var((*tableFlag)(&r.Table), "table", "restore the table of this `name` from a backup into the running cluster")
	f.StringVar(&r.As, "as", "", "restore the keyspace or table of a backup under this `name`")
	f.BoolVar(&r.Replace, "yes", false, "replace a keyspace or table that has data, or accept returning users or a backup of another cluster")
	f.BoolVar(&r.KeepAccess, "keep-access", false, "keep the present users even if data that needed a login then needs none")
	f.BoolVar(&r.RestoreAccess, "restore-access", false, "replace the present users, passwords and roles with those of the backup")
	f.Bool("no-ttl", false, "has no effect, because every restore turns off the TTL of a DynamoDB table")
	f.Lookup("no-ttl").Hidden = true
	f.BoolVar(&r.Cancel, "cancel", false, "end the interrupted restore of a keyspace or table")
}

// restoresKeyspace holds for a restore of part of a backup. A keyspace or table in a variable or
// a configuration file is meant for other commands.
func restoresKeyspace(in invocation) bool {
	return namesDirectory(in) && (in.typed["keyspace"] != nil || in.typed["table"] != nil)
}

func restoresCluster(in invocation) bool { return namesDirectory(in) && !restoresKeyspace(in) }

// keyspaceRestoreReport is the JSON output of the restore of a keyspace or table.
type keyspaceRestoreReport struct {
	Format    int      `json:"format"`
	State     string   `json:"state"` // proposed, complete or cancelled
	Command   string   `json:"command"`
	Proposal  string   `json:"proposal,omitempty"`
	Keyspaces int      `json:"keyspaces"`
	Bytes     int64    `json:"bytes"`
	Time      int64    `json:"time_ms"`
	Resumed   bool     `json:"resumed"`
	Unchanged bool     `json:"unchanged"` // nothing had to be done
	Backup    string   `json:"backup"`
	Rights    string   `json:"restored_rights,omitempty"`
	Notes     []string `json:"notes,omitempty"`

	UnavailableMillis int64 `json:"unavailable_ms,omitempty"`
}

func (a *app) restoreKeyspace(ctx context.Context, in invocation, r node.KeyspaceRestore, dryRun dryRunFlags) error {
	operator := ""
	if in.has("operator") {
		operator = in.cmd.Flags().Lookup("operator").Value.String()
	}
	if r.Keyspace = a.keyspace; in.typed["table"] == nil {
		r.Table = ""
	}
	if (in.typed["as"] != nil && r.As == "") || (in.typed["propose"] != nil && r.Propose == "") {
		return usage("give it a value, or leave it out", "--as or --propose is empty")
	} else if in.has("save") && (!dryRun.enabled || dryRun.save == "") { // ignoring it would delete what was to be saved
		return usage("add --dry-run, and name a new file", "--save needs a file and --dry-run")
	}
	// Connecting once explains a wrong --dir, and notices an upgrade that admits the operator.
	if err := a.withConn(operator, func(conn *admin.Conn) error { _, err := conn.Latest(ctx); return err }); err != nil {
		return err
	}
	keys, o, shown := a.keys(operator), a.adminOptions(operator), time.Now()
	if _, err := keys.OperatorSigner(nil); err != nil {
		return err
	}
	r.Progress = func(sent, total int64) {
		if time.Since(shown) >= 2*time.Second {
			a.notice("%s of %s restored", health.Bytes(sent), health.Bytes(total))
			shown = time.Now()
		}
	}
	o.Dir, r.Reader = keys.OperatorDir(), keys.Dir
	if dryRun.enabled {
		return a.previewRestore(ctx, in.cmd, o, r, dryRun.save)
	}
	x, err := node.RestoreKeyspace(ctx, o, r)
	if err != nil {
		return err
	}
	return a.tellRestoredKeyspace(ctx, in.cmd, r, x)
}

func (a *app) tellRestoredKeyspace(ctx context.Context, cmd *cobra.Command, r node.KeyspaceRestore, x *node.RestoredKeyspace) error {
	notes := restoreNotes(r, x)
	a.notices(notes)
	report := &keyspaceRestoreReport{1, governance.Complete, x.Command, r.Propose, x.Keyspaces, x.Bytes, x.Time, x.Resumed, x.Unchanged, x.Backup, x.Rights, notes, x.Unavailable.Milliseconds()}
	what := fmt.Sprintf("keyspace %q", cmp.Or(r.As, r.Keyspace))
	if r.Table != "" {
		what = fmt.Sprintf("table %q", cmp.Or(r.As, r.Table))
	}
	switch {
	case r.Propose != "":
		report.State = governance.Proposed
		return a.tell(report, "%s\nwrote %s; have %d of the operators run `tagma proposal sign` on it, then repeat this command with --proposal %s",
			x.Command, r.Propose, x.Threshold, shell.Word(r.Propose))
	case r.Cancel:
		report.State = "cancelled"
		return a.tell(report, "cancelled the restore of %s, which is unchanged", what)
	case r.Table != "":
		a.listRestoredTable(ctx, cmd, cmp.Or(r.As, r.Table))
	}
	taken := time.UnixMilli(x.Time).UTC().Format(time.RFC3339)
	if x.Unchanged {
		return a.tell(report, "nothing was restored, because %s already has the keys and values of backup %s of %s; to undo an earlier change, name an older backup", what, x.Backup, taken)
	}
	pause := ""
	if x.Unavailable > 0 {
		pause = fmt.Sprintf("it was unavailable for at most %v, and ", x.Unavailable)
	}
	return a.tell(report, "restored %s as of %s (%s); %sits watchers must read it again", what, taken, health.Bytes(x.Bytes), pause)
}

// restoreNotes returns the warnings about the restore of a keyspace or table.
func restoreNotes(r node.KeyspaceRestore, x *node.RestoredKeyspace) (notes []string) {
	if x.PartialTransactions {
		notes = append(notes, partialBackup)
	}
	if x.Foreign != (wire.Digest{}) {
		notes = append(notes, fmt.Sprintf("warning: backup %s is of another cluster, %s", x.Backup, x.Foreign))
	}
	if x.LaterBackup != 0 {
		notes = append(notes, fmt.Sprintf("warning: the cluster has recorded a later backup than %s, of %s; that is normal if you chose an older backup, but if you expected the newest, somebody may have deleted it",
			x.Backup, time.UnixMilli(x.LaterBackup).UTC().Format(time.RFC3339)))
	}
	if x.Rights != "" {
		notes = append(notes, "warning: the restore includes "+x.Rights)
	}
	if x.Access != "" {
		notes = append(notes, x.Access)
	}
	notes = append(notes, x.TableNotes...)
	if x.Uncompared != nil {
		notes = append(notes, "warning: the target was not compared with the backup, so it may lose its history although no key changes: "+oneLine(x.Uncompared.Error()))
	}
	if r.Propose != "" && x.Unchanged {
		notes = append(notes, "warning: the target already has the keys and values of this backup; to undo an earlier change, name an older one")
	}
	return notes
}

// putCommand returns the command that writes a key with an empty value.
func putCommand(keyspace, key string) string {
	if strings.HasPrefix(key, "-") {
		return shell.Line("tagma", "put", "--keyspace", keyspace, "--", key, "")
	}
	return shell.Line("tagma", "put", key, "", "--keyspace", keyspace)
}

// listRestoredTable adds a table to its keyspace's index, which only a client's key can write.
func (a *app) listRestoredTable(ctx context.Context, cmd *cobra.Command, name string) {
	index := a.keyspace + catalog.IndexSuffix
	err := a.with(func(c *client.Client) error {
		return c.ControlPlane().CorrectIndex(ctx, name)
	})
	if err != nil {
		a.warn(cmd, fmt.Sprintf("the table works, but `tagma table ls` may not list it (%s); with a client's key, run: %s", oneLine(err.Error()), putCommand(index, name)))
	}
}
