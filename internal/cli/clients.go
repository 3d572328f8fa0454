package cli

import (
	"cmp"
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/tool/governance"
	"github.com/tagma-db/tagma/internal/tool/health"
)

func (a *app) clientCmd() *cobra.Command {
	var revoke *cobra.Command
	revoke = a.changeCmd(&cobra.Command{
		Use:   "revoke NAME|KEY",
		Short: "Revoke a client's key for good",
		Long: `Revoke ends a client's access, also on open connections and watches. It prints
"complete" once every group has confirmed the new policy. If that takes longer than
--timeout, it exits with code 3, and tagma client ls shows when all have.

After a restore, a name has several keys. Revoke ends them all; with --propose, name
each key in a proposal of its own. NAME:spare means only the spare key.`,
		Example: "  tagma client revoke billing",
		Args:    args(1, 1, "a name or a key"),
	}, func(c *governance.Change, given []string) (directory.Command, error) {
		return c.RevokeClient(revoke.Context(), given[0])
	})
	cmd := groupCmd("client", "Manage the keys and rights of applications")
	cmd.AddCommand(a.clientAddCmd(), a.clientCredentialsCmd(), revoke, a.viewCmd(&cobra.Command{
		Use: "ls", Short: "List the clients, their rights and their load", Example: "  tagma client ls",
		Long: "Ls lists the client keys. A key that is confined to keyspaces sees only itself.\n\n" + rateHelp,
	}, a.listClients))
	return cmd
}

// clientFlags are those of client add.
type clientFlags struct {
	rightsFlags
	name, out string
	count     int
	many      bool // --count was given
}

func (a *app) clientAddCmd() *cobra.Command {
	var o clientFlags
	o.wholeKeyspaces = !enforcesGrants(a.machine)
	cmd := a.changeCmd(&cobra.Command{
		Use:   "add (PART... | --out DIR [--count N])",
		Short: "Add clients, or replace their rights",
		Long: `Add registers the public parts that tagma keygen client wrote. With --out it creates
the key and a complete client directory here instead. With --count it creates so many
directories in DIR, named NAME-1, NAME-2 and so on. More than 64 of them share their
public files through hard links, so give another user a copy and not the original.

All keys of one command get the same rights under one signature, or none is added.
tagma events and the audit log abbreviate a long list of keys, so keep the output if you
need that list. For a key that is registered already, the new rights replace the old ones,
and it gains only what the flags name. PART may then be the whole KEY that
tagma client ls shows.

` + rightsHelp,
		Example: `  tagma client add billing.txt --keyspaces 'billing,billing/*'
  tagma client add ash.txt --grant registry=read --grant registry:ash/=create
  tagma client add --out kubernetes --keyspaces k8s --rights admin
  tagma client add --out reports --read-only
  tagma client add --out hosts --count 1000 --keyspaces config
  tagma client add KEY --read-only --keyspaces none    # block a client for a while
  tagma client add parts/*.txt --propose hosts.proposal`,
		Args:   args(0, directory.MaxClients, "public parts"),
		PreRun: func(cmd *cobra.Command, _ []string) { o.many = cmd.Flags().Changed("count") },
	}, o.command)
	f := cmd.Flags()
	f.StringVar(&o.name, "name", "", "`name` of the client (default: from its part or directory)")
	f.StringVar(&o.out, "out", "", "new `directory` for the client")
	f.IntVar(&o.count, "count", 0, "with --out, the `number` of clients to create in that directory")
	f.Bool("force", false, "")
	f.Lookup("force").Hidden = true
	o.register(cmd)
	return cmd
}

func (o *clientFlags) command(c *governance.Change, paths []string) (directory.Command, error) {
	switch {
	case (len(paths) == 0) == (o.out == ""):
		return nil, usage("give one of them", "exactly one of a public part and --out is required")
	case o.many && o.out == "":
		return nil, usage("add --out, or leave it out", "--count does not apply to public parts")
	case len(paths) > 1 && o.name != "":
		return nil, usage("leave it out; each part has its own name", "--name cannot name %d clients", len(paths))
	}
	x, err := o.client(c.Before.Protocol())
	if err != nil {
		return nil, err
	}
	parts, err := o.parts(c, paths)
	if err != nil {
		return nil, err
	}
	for _, part := range parts {
		if err := o.refuseImpliedGain(c.Before.Policy.Client(part.Key), x.Rights); err != nil {
			return nil, err
		}
	}
	if x.Has(directory.Write) && !protocol.Has(c.Before.Protocol(), protocol.Grants) {
		c.Note("write includes admin until `tagma upgrade`, which gives admin to every key that may write")
	}
	if o.many {
		return c.PutClients(parts, "", x), nil
	}
	return c.PutClients(parts, o.name, x), nil
}

// parts reads the public parts, or makes those of new keys.
func (o *clientFlags) parts(c *governance.Change, paths []string) (parts []*files.Part, _ error) {
	if o.many {
		return c.NewFleet(o.out, o.name, o.count)
	} else if o.out != "" {
		return c.NewClient(o.out, cmp.Or(o.name, filepath.Base(o.out)))
	}
	for _, path := range paths {
		part, err := clientPart(c.Before.Policy, path)
		if err != nil {
			return nil, err
		}
		parts = append(parts, part)
	}
	return parts, nil
}

// clientPart reads a public part, or takes a registered key for one, because the operator may no longer have the file.
// A name will not do: a missing file "billing" must not give rights to the client of that name.
func clientPart(policy *directory.Policy, path string) (*files.Part, error) {
	key, notAKey := files.ParseKey(path)
	if _, missing := os.Stat(path); missing == nil || notAKey != nil {
		return files.ReadPartOf(directory.ClientKey, path)
	}
	if policy.Client(key) == nil {
		return nil, advice.Refuse("give a key from `tagma client ls`, or the public part of a new one", "key %.16s is not registered", key)
	}
	part := &files.Part{Role: directory.ClientKey}
	part.Key = key
	return part, nil
}

type clientEntry struct {
	namedKey
	Rights    []string `json:"rights"`           // with grants, the highest that any gives
	Keyspaces []string `json:"keyspaces"`        // empty: all
	Grants    []string `json:"grants,omitempty"` // each KEYSPACE[:PREFIX]=RIGHT
	Spare     bool     `json:"spare,omitempty"`  // see governance.Spares
	health.Rate
}

// adviseOnSpares prints the commands that revoke the spare keys, except that of the client in --dir.
// After the loss of the old directories, the user may have no other.
func (a *app) adviseOnSpares(text *listing, spares map[auth.PublicKey]string) {
	var own auth.PublicKey
	dir, _ := files.FindClient(a.dir) // without a client, there is no key to keep
	if key, err := files.ReadKey(filepath.Join(dir, files.KeyFile)); err == nil {
		own = auth.NewSigner(key).Public()
	}
	names := slices.DeleteFunc(slices.Sorted(maps.Values(spares)), func(name string) bool { return name == spares[own] })
	if spares[own] != "" {
		text.line("%s is the key in %s. Revoke it only if you no longer use that directory.", spares[own], shell.Path(dir))
	}
	if len(names) > 0 {
		text.line("A restore or a rebuild has made the spare keys. If an application has taken its spare, revoke its old key by KEY. Revoke the other spares with:")
	}
	for _, name := range names {
		text.line("  %s", a.fitLine("tagma client revoke "+shell.Operand(name, a.reachFlags())))
	}
}

func (a *app) listClients(ctx context.Context, v clusterView, _ []string) error {
	sources := a.askSources(ctx, v)
	pending, err := governance.Remaining(v.conn.WithPolicies(ctx, v.Snapshot), &directory.RevokeClient{})
	if err != nil {
		return err
	}
	var text listing
	text.line("policy %d: %s\nNAME\tRIGHTS\tKEYSPACES\tKEY\tLOAD\tCALLS", v.Policy.Number, cmp.Or(pending, "in force in all groups"))
	list, spares := []clientEntry{}, governance.Spares(v.conn.Genesis(), v.Policy, a.keys(""))
	byName := func(a, b directory.Client) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(spares[a.Key], spares[b.Key]))
	}
	rates := sources().Clients()
	for _, x := range slices.SortedFunc(slices.Values(v.Policy.Clients), byName) {
		rate := rates[x.Key]
		if !sources().Known() {
			rate = health.UnknownRate
		}
		rights, places := x.Summary().Names(), cmp.Or(strings.Join(x.Places(), ","), "*")
		list = append(list, clientEntry{namedKey{x.Name, x.Key.String()}, rights, patternsOf(x), directory.GrantTexts(x.Grants), spares[x.Key] != "", rate})
		text.line("%s\t%s\t%s\t%s\t%s", cmp.Or(spares[x.Key], x.Name), strings.Join(rights, ","), displayName(places), x.Key, rate.Columns())
	}
	if own := v.Policy.Client(v.conn.Key().Public()); v.Redacted {
		a.notice("this key is confined, and sees only itself; give --dir a key that is not confined to see all")
	} else if own != nil && own.Confined() {
		a.notice("LOAD and CALLS count only the keyspaces that this key may use; give --dir a key that is not confined to see all")
	}
	a.adviseOnSpares(&text, spares)
	return a.printListing(&text, struct {
		Format   int           `json:"format"`
		Policy   uint64        `json:"policy"`
		Complete bool          `json:"complete"` // all groups enforce it
		Clients  []clientEntry `json:"clients"`
	}{1, v.Policy.Number, pending == "", list})
}
