package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// jsonDisabled is the output of `auth disable -w json`.
type jsonDisabled struct {
	jsonDone
	LoggedIn  []string `json:"logged_in,omitempty"` // always empty
	LoggedOut []string `json:"logged_out,omitempty"`
}

func (a *app) authDisableCmd() *cobra.Command {
	cmd := a.leaf("disable", "Disable authentication and end all logins, giving every client of the cluster full access", "--user root", func(cmd *cobra.Command, c *client.Client, _ []string) error {
		return a.disableAuth(cmd.Context(), c)
	})
	cmd.Flags().Bool("logout", true, "")
	cmd.Flags().Lookup("logout").Hidden = true
	return cmd
}

// disableAuth lists the logins first, because disabling ends them. It then ends those that the previous
// protocol has kept, which would work again after the next `auth enable`.
func (a *app) disableAuth(ctx context.Context, c *client.Client) error {
	ended, err := a.loggedIn(ctx, c)
	if _, refused := errors.AsType[kv.Code](err); err != nil && !refused { // a refusal comes again below, unless only some shards made it
		return err
	}
	_, revision, err := replied[kv.AccessReply](a.access(ctx, c, kv.Access{Do: kv.AccessDisable}))
	if err != nil {
		return err
	}
	users, err := a.loggedIn(ctx, c)
	if err == nil {
		err = a.logOutEverywhere(ctx, c, users)
	}
	if err != nil {
		return fmt.Errorf("authentication is disabled, but logins may remain, so repeat the command: %w", err)
	}
	users = slices.Compact(slices.Sorted(slices.Values(append(users, ended...))))
	return a.tell(&jsonDisabled{jsonDone: jsonDone{a.header(c, revision)}, LoggedOut: users}, "Authentication Disabled")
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
