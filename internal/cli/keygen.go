package cli

import (
	"cmp"
	"context"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/founding"
)

func (a *app) keygenCmd() *cobra.Command {
	cmd := groupCmd("keygen", "Create a private key where it will be used, and a public part to hand over")
	cmd.AddCommand(a.keygenRoleCmd(directory.NodeKey, "acme/node --address a.example.org:7400 --organisation acme --zone east"),
		a.keygenRoleCmd(directory.OperatorKey, "acme/operator --name acme"), a.keygenRoleCmd(directory.ClientKey, "billing --name billing"))
	return cmd
}

// identityReport is the JSON output of keygen and adopt.
type identityReport struct {
	Format  int    `json:"format"`
	Dir     string `json:"dir"`
	Role    string `json:"role"`
	Key     string `json:"key"`
	Part    string `json:"part"`
	Cluster string `json:"cluster,omitempty"`
	DryRun  bool   `json:"dry_run,omitempty"`
}

func reportIdentity(dir string, p *files.Part) identityReport {
	return identityReport{Format: 1, Dir: dir, Role: files.RoleNames[p.Role], Key: p.Key.String(), Part: filepath.Join(dir, files.PartFile)}
}

func (a *app) keygenRoleCmd(role directory.Role, example string) *cobra.Command {
	name, part := files.RoleNames[role], files.Part{Role: role}
	var sshKey string
	var count int
	cmd := &cobra.Command{
		Use:   name + " DIR",
		Short: "Create the key and the public part of a new " + name,
		Long: `Keygen creates DIR with the private key, key.pem, and the signed public part,
public.txt. Hand over only the public part, for tagma init --from or tagma ` + name + ` add.
Then install the cluster's genesis with tagma adopt.`,
		Example: "  tagma keygen " + name + " " + example,
		Args:    args(1, 1, "a directory"),
		RunE: func(cmd *cobra.Command, given []string) error {
			if role == directory.NodeKey && part.Address == "" {
				return usage("give the HOST:PORT at which others reach the node", "--address is missing")
			}
			outcome.Watch(cmd.Context(), given[0])
			if cmd.Flags().Changed("count") {
				return a.keygenFleet(cmd.Context(), given[0], part.Name, count)
			}
			if sshKey != "" || cmd.Flags().Changed("ssh-key") {
				return a.keygenWithAgent(given[0], &part, sshKey)
			}
			if err := founding.NewIdentity(given[0], &part); err != nil {
				return err
			}
			r := reportIdentity(given[0], &part)
			return a.tell(r, "created %s key %s\nhand over %s, and keep the rest of %s private", name, r.Key, r.Part, r.Dir)
		},
	}
	if role == directory.NodeKey {
		identityFlags(cmd, &part.Identity, "")
	} else {
		cmd.Flags().StringVar(&part.Name, "name", "", "`name` under which the cluster lists the "+name)
	}
	if role == directory.ClientKey {
		cmd.Long += `

The key has no rights yet. The operators choose them with tagma client add.

With --count, DIR gets so many such directories, named NAME-1, NAME-2 and so on.
One tagma client add DIR/* registers them all.`
		cmd.Flags().IntVar(&count, "count", 0, "`number` of clients to create in DIR")
	}
	if role == directory.OperatorKey {
		cmd.Long += `

With --ssh-key, DIR gets no private key, and the SSH agent at SSH_AUTH_SOCK makes every
signature. Use an Ed25519 key that logs in nowhere, and never forward that agent.
FIDO (sk-) keys and SSH certificates do not work.`
		cmd.Flags().StringVar(&sshKey, "ssh-key", "", "OpenSSH public key `file` of a key in the SSH agent")
	}
	return cmd
}

func (a *app) keygenFleet(ctx context.Context, parent, name string, count int) error {
	dirs, err := founding.Fleet(parent, name, count)
	if err != nil {
		return err
	}
	report := struct {
		Format  int              `json:"format"`
		Dir     string           `json:"dir"`
		Clients []identityReport `json:"clients"`
	}{Format: 1, Dir: parent}
	for _, dir := range dirs {
		part := &files.Part{Role: directory.ClientKey, Name: dir.Name}
		if err := cmp.Or(founding.NewIdentity(dir.Path, part), ctx.Err()); err != nil {
			return err
		}
		report.Clients = append(report.Clients, reportIdentity(dir.Path, part))
	}
	return a.tell(report, "created %d client keys\nhand over %s, and keep the rest of %s private", count, filepath.Join(parent, "*", files.PartFile), parent)
}

func (a *app) keygenWithAgent(dir string, part *files.Part, path string) error {
	if path == "" {
		return usage("name a .pub file, or leave the flag out for a key on disk", "--ssh-key is empty")
	}
	key, err := files.ReadAgentKey(path)
	if err == nil {
		err = founding.NewIdentityWith(dir, part, key)
	}
	if err != nil {
		return err
	}
	r := reportIdentity(dir, part)
	return a.tell(r, "operator key %s stays in the SSH agent; do not log in with it, or forward that agent\nhand over %s", r.Key, r.Part)
}

func identityFlags(cmd *cobra.Command, n *directory.Identity, note string) {
	f := cmd.Flags()
	f.StringVar(&n.Address, "address", "", "`HOST:PORT` of the new node"+note)
	f.StringVar(&n.Zone, "zone", "", "`zone` of the new node"+note)
	f.StringVar(&n.Organisation, "organisation", "", "`name` of the organisation that runs the new node"+note)
}
