package cli

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// openKey opens the client of a directory, which does not wait for the cluster.
func (a *app) openKey(dir string) (*client.Client, error) {
	if _, err := files.FindClient(dir); errors.Is(err, fs.ErrNotExist) {
		return nil, admin.NoCluster(dir)
	}
	return client.Open(a.routing.apply(client.Options{Dir: dir, Timeout: a.timeout}))
}

// openDynamoDBKeys opens the directories of --dynamodb-key. The caller closes the clients, also after an error.
func (a *app) openDynamoDBKeys(own *client.Client, dirs []string) (all []*client.Client, _ error) {
	for _, dir := range dirs {
		if _, err := files.FindClient(dir); errors.Is(err, fs.ErrNotExist) {
			return all, usage("name a directory that `tagma client add --out` has made", "--dynamodb-key %s is not a client directory", dir)
		}
		c, err := a.openKey(dir)
		if err != nil {
			return all, err
		}
		all = append(all, c)
		if c.Genesis().ID() != own.Genesis().ID() {
			return all, usage("use client directories of one cluster", "--dynamodb-key %s belongs to another cluster than --dir %s", dir, a.dir)
		}
	}
	return all, nil
}

// awsVariables are the shell commands that give AWS's clients an access key.
func awsVariables(id, secret string) []string {
	return []string{"export AWS_ACCESS_KEY_ID=" + id, "export AWS_SECRET_ACCESS_KEY=" + secret}
}

func (a *app) clientCredentialsCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "credentials",
		Short: "Print a client's access key for DynamoDB's API",
		Long: `Credentials prints the access key ID and the secret access key that stand for the
client key in --dir, as shell commands. They work at a gateway that has this key, as
its own or by --dynamodb-key, until the client is revoked. Both are derived from the
key, so the cluster need not be running.`,
		Example: `  eval "$(tagma client credentials)"
  tagma client credentials --dir billing -w json`,
		Args: args(0, 0, "no arguments"),
		RunE: func(*cobra.Command, []string) error {
			c, err := a.openKey(a.dir)
			if err != nil {
				return err
			}
			defer c.Close()
			id, secret := gateway.DynamoDBCredentials(c)
			if a.format == "json" {
				return a.writeReport(struct {
					ID     string `json:"access_key_id"`
					Secret string `json:"secret_access_key"`
				}{id, secret})
			}
			for _, line := range awsVariables(id, secret) {
				if _, err := fmt.Fprintln(a.out, line); err != nil {
					return err
				}
			}
			return nil
		},
	}
	a.adminFlags(cmd, client.DefaultTimeout)
	return cmd
}
