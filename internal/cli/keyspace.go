package cli

import (
	"cmp"
	"context"
	"encoding/hex"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/tool/governance"
	"github.com/tagma-db/tagma/internal/tool/health"
)

func (a *app) keyspaceCmd() *cobra.Command {
	var all bool
	ls := a.viewCmd(&cobra.Command{
		Use: "ls", Short: "List the keyspaces that store data, with their load and quotas", Example: "  tagma keyspace ls",
		Long: `Ls lists the keyspaces of all groups. After an upgrade, one may appear under the hash
of its name until it is next written. If a group does not
answer, ls lists the others and exits with code 4.

The keyspaces of a table share one line, with the table's name and the PREFIX that they all
begin with. With -w json, "keyspaces" lists each of them, and "tables" their sums.

` + rateHelp,
	}, func(ctx context.Context, v clusterView, _ []string) error { return a.listKeyspaces(ctx, v, all) })
	ls.Flags().BoolVar(&all, "all", false, "list the keyspaces of tables one by one")
	describe := a.viewCmd(&cobra.Command{
		Use: "describe NAME", Short: "Show where a keyspace lives, its size and its load", Example: "  tagma keyspace describe default", Args: keyspaceArgs(1, "a keyspace"),
		Long: "Describe shows a keyspace's group, nodes, size, quota and load, and any move of it.\n\n" + rateHelp,
	}, a.describeKeyspace)
	move := a.changeCmd(&cobra.Command{
		Use: "move NAME GROUP", Short: "Move a keyspace to another group while it is in use", Example: "  tagma keyspace move default 3 --wait",
		Long: "Move copies a keyspace to another group while it is in use. It does not pin the keyspace\nthere, so rebalancing may move it again.",
		Args: keyspaceArgs(2, "a keyspace and a group"),
	}, func(c *governance.Change, given []string) (directory.Command, error) {
		target, err := parseNumber("group ID", given[1])
		if err != nil {
			return nil, err
		}
		return c.MoveKeyspace(given[0], uint64(target)), nil
	})
	var yes bool
	remove := a.changeCmd(&cobra.Command{
		Use: "delete NAME", Short: "Delete a keyspace with its history, leases and users", Example: "  tagma keyspace delete staging --yes", Args: keyspaceArgs(1, "a keyspace"),
		Long: `Delete removes a keyspace with its history, leases and users. Open watches end with the
error for a compacted revision. You can write to the name again, and its revisions then
continue from where they were. An import from etcd needs a name that has never been used.`,
	}, func(c *governance.Change, given []string) (directory.Command, error) {
		if !yes && !c.Proposes() {
			return nil, usage("add --yes to confirm", "deleting keyspace %q cannot be undone", given[0])
		}
		return c.KeyspaceTask(directory.DeleteKeyspace, given[0]), nil
	})
	remove.Flags().BoolVar(&yes, "yes", false, "confirm the deletion")
	reset := a.changeCmd(&cobra.Command{
		Use: "reset-access NAME", Short: "Turn off the access rules of a keyspace whose root user is locked out", Example: "  tagma keyspace reset-access default",
		Long: `Reset-access turns authentication off, without the root user. Data, logins, users
and roles stay. Set a new password for root, then run tagma auth enable.
A custom state machine decides what it does, if it is a machine.AccessResetter.`,
		Args: keyspaceArgs(1, "a keyspace"),
	}, func(c *governance.Change, given []string) (directory.Command, error) {
		return c.ResetAccess(a.cmd.Context(), given[0])
	})
	cmd := groupCmd("keyspace", "List, move and delete keyspaces")
	cmd.AddCommand(ls, describe, move, remove, reset)
	return cmd
}

// keyspaceArgs checks arguments that begin with the name of a keyspace.
func keyspaceArgs(count int, what string) cobra.PositionalArgs {
	return cobra.MatchAll(args(count, count, what), func(_ *cobra.Command, given []string) error {
		if name := given[0]; name == "" || len(name) > message.MaxKeyspace || name == string(pbft.ClusterKeyspace) {
			return usage("see `tagma keyspace ls`", "a keyspace's name has 1 to %d bytes, and is not the reserved %q", message.MaxKeyspace, pbft.ClusterKeyspace)
		}
		return nil
	})
}

type keyspaceEntry struct {
	Name      string `json:"name"` // empty if only the hash is stored
	Hash      string `json:"hash"`
	Group     uint64 `json:"group"`
	Bytes     int64  `json:"bytes"`
	Counted   bool   `json:"counted"` // false: bytes is a lower bound
	Deleting  bool   `json:"deleting"`
	Restoring bool   `json:"restoring"` // it is hidden as if it were being deleted
	health.Rate
}

func newKeyspaceEntry(group uint64, k control.KeyspaceUsage, sources health.Sources) keyspaceEntry {
	rate := health.UnknownRate
	if k.Name != "" {
		rate = sources.Keyspace(k.Name)
	}
	return keyspaceEntry{Name: k.Name, Hash: hex.EncodeToString(k.Hash[:]), Group: group, Bytes: k.Bytes, Counted: k.Counted, Deleting: k.Deleting, Rate: rate}
}

// withRestore asks why a keyspace is hidden.
func (k keyspaceEntry) withRestore(ctx context.Context, v clusterView) keyspaceEntry {
	if k.Deleting && k.Name != "" {
		r, err := v.conn.Restore(ctx, k.Group, &control.Restore{Keyspace: []byte(k.Name)})
		k.Restoring = err == nil && r.Unfinished()
	}
	return k
}

func (k keyspaceEntry) size() string {
	switch {
	case k.Restoring:
		return health.Bytes(k.Bytes) + ", being restored"
	case k.Deleting:
		return health.Bytes(k.Bytes) + ", being deleted"
	case !k.Counted:
		return "at least " + health.Bytes(k.Bytes)
	}
	return health.Bytes(k.Bytes)
}

// displayName quotes a name that would not print as it is.
func displayName(name string) string {
	if quoted := strconv.Quote(name); quoted != `"`+name+`"` {
		return quoted
	}
	return name
}

// keyspaceList is the output of `keyspace ls -w json`.
type keyspaceList struct {
	Format      int             `json:"format"`
	Keyspaces   []keyspaceEntry `json:"keyspaces"`
	Unavailable []uint64        `json:"unavailable_groups"`
	Tables      []tableEntry    `json:"tables"`
	Quotas      []quotaEntry    `json:"quotas"`
}

// quotaEntry is a quota that several keyspaces share.
type quotaEntry struct {
	Pattern string `json:"pattern"`
	Limit   int64  `json:"quota_bytes"`
	Bytes   int64  `json:"bytes"` // of the listed keyspaces
	Reached bool   `json:"reached"`
}

// addQuotas fills in Quotas, and adds their lines to the text.
func (l *keyspaceList) addQuotas(quotas directory.Quotas, text *listing) {
	if len(quotas) > 0 {
		text.line("\nQUOTA\tUSED\tLIMIT")
	}
	for _, q := range quotas {
		x := quotaEntry{Pattern: q.Pattern, Limit: q.Bytes, Reached: q.Reached}
		for _, k := range l.Keyspaces {
			if q.Covers([]byte(k.Name)) {
				x.Bytes += k.Bytes
			}
		}
		limit := health.Bytes(q.Bytes)
		if q.Reached {
			limit += ", reached"
		}
		l.Quotas = append(l.Quotas, x)
		text.line("%s\t%s\t%s", displayName(q.Pattern), health.Bytes(x.Bytes), limit)
	}
}

// tableEntry is the sum of a table's keyspaces.
type tableEntry struct {
	Name      string   `json:"name"` // with which they begin
	Bytes     int64    `json:"bytes"`
	Keyspaces int      `json:"keyspaces"`
	Groups    []uint64 `json:"groups"`
	Table     string   `json:"table"`    // its own name
	Parent    string   `json:"keyspace"` // in which it was created
	health.Rate
}

// size returns the table's size. It sets apart the bytes of hidden keyspaces, which are not the table's in other listings.
func (t tableEntry) size(hidden keyspaceEntry) string {
	switch hidden.Bytes {
	case 0:
		return health.Bytes(t.Bytes)
	case t.Bytes:
		return hidden.size()
	}
	return health.Bytes(t.Bytes-hidden.Bytes) + ", and " + hidden.size()
}

// fold fills in Tables, and returns the text in which each table has one line unless all is set.
func (l *keyspaceList) fold(all bool, sources health.Sources) *listing {
	text := new(listing)
	text.line("KEYSPACE\tGROUP\tSIZE\tLOAD\tCALLS")
	var ofTables []health.Keyspace
	hidden := map[string]keyspaceEntry{} // sums, by the table's home
	for _, k := range l.Keyspaces {
		home, inTable := shard.HomeOf(k.Name)
		if inTable {
			ofTables = append(ofTables, health.Keyspace{Name: k.Name, Group: k.Group, Bytes: k.Bytes})
		}
		if inTable && k.Deleting {
			hidden[home] = keyspaceEntry{Bytes: hidden[home].Bytes + k.Bytes, Deleting: true, Restoring: hidden[home].Restoring || k.Restoring}
		}
		if all || !inTable {
			text.line("%s\t%d\t%s\t%s", cmp.Or(displayName(k.Name), "(hash "+k.Hash[:16]+")"), k.Group, k.size(), k.Columns())
		}
	}
	for _, t := range health.FoldTables(ofTables) {
		l.Tables = append(l.Tables, tableEntry{t.Name, t.Bytes, t.Keyspaces, t.Groups, t.Table, t.Parent, sources.Table(t.Name)})
	}
	if all || len(l.Tables) == 0 {
		return text
	}
	text.line("\nTABLE\tKEYSPACE\tGROUP\tSIZE\tLOAD\tCALLS\tPREFIX")
	for _, t := range l.Tables {
		group := strconv.FormatUint(t.Groups[0], 10)
		if len(t.Groups) > 1 {
			group = "several"
		}
		text.line("%s\t%s\t%s\t%s\t%s\t%s", displayName(t.Table), displayName(t.Parent), group, t.size(hidden[t.Name]), t.Columns(), displayName(t.Name))
	}
	return text
}

func (a *app) listKeyspaces(ctx context.Context, v clusterView, all bool) error {
	list := keyspaceList{1, []keyspaceEntry{}, []uint64{}, []tableEntry{}, []quotaEntry{}}
	var incomplete error
	sources := a.askSources(ctx, v)
	for _, x := range health.ListKeyspaces(ctx, v.conn, v.Snapshot) {
		if x.Err != nil {
			a.notice("group %d is not listed: %s", x.Group, oneLine(x.Err.Error()))
			list.Unavailable, incomplete = append(list.Unavailable, x.Group), errBad
		}
		for _, k := range x.Keyspaces {
			list.Keyspaces = append(list.Keyspaces, newKeyspaceEntry(x.Group, k, sources()).withRestore(ctx, v))
		}
	}
	slices.SortStableFunc(list.Keyspaces, func(a, b keyspaceEntry) int { return cmp.Compare(a.Name, b.Name) })
	text := list.fold(all, sources())
	list.addQuotas(v.Policy.Quotas, text)
	return cmp.Or(a.printListing(text, list), incomplete)
}

func (a *app) describeKeyspace(ctx context.Context, v clusterView, given []string) error {
	name := []byte(given[0])
	g, sources := v.Owner(name), a.askSources(ctx, v)
	k, err := v.conn.Keyspace(ctx, g.ID, name)
	if err != nil {
		return err
	}
	report := struct {
		Format int `json:"format"`
		keyspaceEntry
		Nodes []int        `json:"nodes"`
		Quota int64        `json:"quota_bytes"` // 0: none
		Move  *health.Move `json:"move"`

		WaitingTarget *uint64 `json:"waiting_target,omitempty"` // the group of a move that has yet to start
	}{1, newKeyspaceEntry(g.ID, k, sources()).withRestore(ctx, v), g.Seats.Nodes, v.Policy.Settings.QuotaBytes, nil, nil}
	var text listing
	text.line("keyspace\t%s\nhash\t%s\ngroup\t%d\nnodes\t%s\nsize\t%s", displayName(k.Name), report.Hash, g.ID, numbers(report.Nodes), report.size())
	if _, inTable := shard.HomeOf(k.Name); inTable {
		text.line("stores\t%s", health.DescribeKeyspace(k.Name))
	}
	text.rate(report.Rate)
	if report.Quota > 0 {
		text.line("quota\t%s", health.Bytes(report.Quota))
	}
	for _, x := range v.Waiting.Moves {
		if string(x.Keyspace) == given[0] {
			report.WaitingTarget = &x.Target
			text.line("the move to group %d has yet to start; see `tagma status`", x.Target)
		}
	}
	if x := g.Orders.Move; x.Ranges.Has(directory.Position(name)) {
		for _, m := range health.Moves(ctx, v.conn, v.Snapshot, a.timeout) {
			if m.Move == x.Number {
				report.Move = &m
				text.line("%s", m)
			}
		}
	}
	return a.printListing(&text, report)
}
