package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

const rightsHelp = `Each of these rights includes those before it:

  read    read and watch keys
  create  put a key that does not exist, without a lease
  write   put and delete keys, use leases, create tables (the default)
  admin   change users, roles and tables; compact, drop and import

--rights gives one of them in all --keyspaces. --grant gives each its own place instead:
a keyspace or a pattern, with its tables, and optionally a prefix of keys. Admin takes
no prefix. Write \xHH for a byte that is hard to type, and \x3a for a colon in a keyspace.

--rights also gives proofs (verified reads), backup (fetch all data) and delegate (vouch
for user names, or be privileged in a service of your own). Proofs and backup need read
on everything. No key gets admin or any of these unless you name it.`

// rightsFlags are the flags of client add that say what a key may do.
type rightsFlags struct {
	rights, keyspaces, grants []string
	readOnly                  bool

	wholeKeyspaces bool // this program's machine is no machine.GrantEnforcer
}

func (o *rightsFlags) register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringSliceVar(&o.rights, "rights", nil, "comma-separated `rights`")
	f.StringSliceVar(&o.keyspaces, "keyspaces", nil, "confine the client to these comma-separated `names`; a final * matches any suffix")
	f.StringArrayVar(&o.grants, "grant", nil, "`KEYSPACE[:PREFIX]=RIGHT` to give; may be repeated")
	f.BoolVar(&o.readOnly, "read-only", false, "withhold the write right")
}

// client returns the rights that the flags give in a cluster of some protocol version.
func (o *rightsFlags) client(version int) (x directory.Client, err error) {
	const help = "see `tagma client add --help`"
	x.Keyspaces = o.keyspaces
	if x.Rights, err = directory.ParseRights(o.rights); err != nil {
		return x, usage(help, "%v", err)
	}
	if x.Grants, err = directory.ParseGrants(o.grants); err != nil {
		return x, usage(help, "%v", err)
	}
	if err := o.check(x); err != nil {
		return x, err
	}
	switch {
	case o.readOnly:
		x.Rights &^= directory.Levels
	case o.rights == nil && o.grants == nil:
		x.Rights = directory.Write
	}
	if !protocol.Has(version, protocol.Grants) { // write includes it, and the upgrade makes that explicit
		x.Rights &^= directory.Admin
	}
	if slices.Equal(x.Keyspaces, []string{"*"}) {
		x.Keyspaces = nil
	}
	if o.wholeKeyspaces && x.NeedsEnforcer() {
		return x, directory.ErrWholeKeyspaces
	}
	return x, nil
}

// check refuses flags that are malformed or contradict each other.
func (o *rightsFlags) check(x directory.Client) error {
	switch granted := len(x.Grants) > 0; {
	case o.keyspaces != nil && (len(o.keyspaces) == 0 || slices.Contains(o.keyspaces, "")):
		return usage("name the keyspaces, or give '*' to allow all", "--keyspaces has an empty name")
	case slices.ContainsFunc(o.keyspaces, func(name string) bool { return name != strings.TrimSpace(name) }):
		return usage("separate the names with commas alone", "--keyspaces has a name that begins or ends with a space: %q", o.keyspaces)
	case len(x.Grants) > directory.MaxGrants:
		return usage("use patterns and shorter prefixes, or several keys", "a key has at most %d grants, not %d", directory.MaxGrants, len(x.Grants))
	case granted && o.keyspaces != nil:
		return usage("give each keyspace a --grant of its own", "--keyspaces cannot be used with --grant")
	case granted && x.Rights&directory.Levels != 0:
		return usage("name it in each --grant", "with --grant, --rights cannot give %s", x.Rights.Level())
	case granted && o.readOnly && x.Level() > machine.RightRead:
		return usage("leave it out, or end each grant in =read", "--read-only contradicts a --grant of %s", x.Level())
	}
	return nil
}

// refuseImpliedGain keeps the default of an omitted flag from giving a registered key more than it has.
// With --read-only alone, for example, a confined key would read every keyspace.
func (o *rightsFlags) refuseImpliedGain(known *directory.Client, rights directory.Rights) error {
	if known == nil || o.grants != nil {
		return nil
	}
	if o.keyspaces == nil && len(known.Keyspaces) > 0 {
		return advice.Refuse("add --keyspaces "+shell.Word(strings.Join(known.Keyspaces, ","))+" to keep that, or --keyspaces '*' to allow all",
			"client %q is confined to keyspaces, and would lose that limit", known.Name)
	}
	if o.keyspaces == nil && len(known.Grants) > 0 {
		var keep []string
		for _, g := range known.Grants {
			keep = append(keep, "--grant", g.String())
		}
		return advice.Refuse("add "+shell.Line(keep...)+" to keep them, or --keyspaces '*' to allow all",
			"client %q has grants, and would lose those limits", known.Name)
	}
	if gained := rights &^ known.Rights; o.rights == nil && gained != 0 {
		return advice.Refuse("name all its new rights with --rights; it now has "+strings.Join(known.Summary().Names(), ","),
			"client %q would gain the default rights %s", known.Name, strings.Join(gained.Names()[1:], ","))
	}
	return nil
}

// patternsOf returns the patterns of the keyspaces in which a client has some right. It is empty for all keyspaces.
func patternsOf(x directory.Client) []string {
	patterns := append([]string{}, x.Keyspaces...)
	for _, g := range x.Grants {
		if g.Keyspaces == "*" {
			return []string{}
		}
		if !slices.Contains(patterns, g.Keyspaces) {
			patterns = append(patterns, g.Keyspaces)
		}
	}
	return patterns
}

// enforcesGrants reports whether a program's machine is a machine.GrantEnforcer. nil is the key-value machine.
func enforcesGrants(m machine.Machine) bool {
	_, enforces := m.(machine.GrantEnforcer)
	return m == nil || enforces
}
