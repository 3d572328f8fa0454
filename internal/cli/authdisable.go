package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

// jsonDisabled is the output of `auth disable -w json`.
type jsonDisabled struct {
	jsonDone
	LoggedIn  []string `json:"logged_in,omitempty"`
	LoggedOut []string `json:"logged_out,omitempty"`
}

func (a *app) authDisableCmd() *cobra.Command {
	var logout bool
	cmd := a.leaf("disable", "Disable authentication, giving every client of the cluster full access", "--user root --logout", func(cmd *cobra.Command, c *client.Client, _ []string) error {
		return a.disableAuth(cmd.Context(), c, logout)
	})
	cmd.Flags().BoolVar(&logout, "logout", false, "also end all logins, which would otherwise work again after tagma auth enable")
	return cmd
}

// disableAuth reads the logins after it has disabled authentication, because nobody can log in from then on.
func (a *app) disableAuth(ctx context.Context, c *client.Client, logout bool) error {
	if logout {
		if _, err := a.loggedIn(ctx, c); errors.Is(err, kv.CodeMalformed) {
			return advice.Refuse("run `tagma upgrade`, or omit --logout and end a user's logins with `tagma user passwd`",
				"nothing was changed, because --logout needs protocol version %d", protocol.Logouts.Since())
		}
	}
	_, revision, err := replied[kv.AccessReply](a.access(ctx, c, kv.Access{Do: kv.AccessDisable}))
	if err != nil {
		return err
	}
	report := &jsonDisabled{jsonDone: jsonDone{a.header(c, revision)}}
	users, err := a.loggedIn(ctx, c)
	switch {
	case logout:
		if err == nil {
			err = a.logOutEverywhere(ctx, c, users)
		}
		if err != nil {
			return fmt.Errorf("authentication is disabled, but logins may remain, so repeat the command: %w", err)
		}
		report.LoggedOut = users
	case err != nil:
		a.notice("client keys stay logged in, and can act for their users if you enable authentication again")
	case len(users) > 0:
		report.LoggedIn = users
		a.notice("client keys stay logged in as %q, and can act for them if you enable authentication again; to end the logins, repeat the command with --logout", users)
	}
	return a.tell(report, "Authentication Disabled")
}

// loggedIn returns the users who have a login.
func (a *app) loggedIn(ctx context.Context, c *client.Client) ([]string, error) {
	reply, _, err := replied[kv.AccessReply](a.access(ctx, c, kv.Access{Do: kv.LoginList}))
	return reply.Names, err
}

func (a *app) logOutEverywhere(ctx context.Context, c *client.Client, users []string) error {
	s, err := a.openStore(ctx, c)
	for _, user := range users {
		if err == nil {
			_, err = s.ExecuteAll(ctx, kv.Access{Do: kv.LogoutAll, User: user}, nil)
		}
	}
	return err
}
