package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// hold gets a name and keeps it while do runs.
func (a *app) hold(ctx context.Context, ttl int64, name string, value []byte, do func(ctx context.Context, c *client.Client, key []byte, revision int64) error) error {
	return a.with(func(c *client.Client) error {
		lease, err := c.Grant(ctx, ttl)
		if err != nil {
			return err
		}
		defer func() { // at once, also after Ctrl-C: others wait
			end, cancel := context.WithTimeout(context.WithoutCancel(ctx), a.timeout)
			defer cancel()
			c.Revoke(end, lease.ID)
		}()
		held, lost := context.WithCancelCause(ctx)
		defer lost(nil)
		go func() {
			if err := c.Keep(held, lease.ID); err != nil {
				lost(&failure{cause: "the lease of " + name + " has ended, and others may hold the name", next: "begin again", err: err})
			}
		}()
		lock, err := c.Lock(held, name, lease.ID, value, nil)
		if err == nil {
			err = do(held, c, lock.Key, lock.Created)
		}
		switch {
		case ctx.Err() != nil:
			return nil // Ctrl-C is how it ends
		case held.Err() != nil:
			return context.Cause(held)
		}
		return err
	})
}

// stay prints the pair that stands for a name, and waits until ctx ends.
func (a *app) stay(ctx context.Context, c *client.Client, key []byte) error {
	reply, revision, err := c.Range(ctx, kv.Range{Interval: kv.Interval{Key: key}})
	if err == nil {
		err = a.printer(c.Config().Cluster).answer(reply, revision)
	}
	if err == nil {
		<-ctx.Done()
	}
	return err
}

// child runs a command of the user's, and waits for its end.
func (a *app) child(ctx context.Context, args []string, env ...string) error {
	run := exec.CommandContext(ctx, args[0], args[1:]...)
	run.Stdin, run.Stdout, run.Stderr = a.in, a.out, a.err
	run.Env = append(os.Environ(), env...)
	err := run.Run()
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return &failure{cause: fmt.Sprintf("%s failed: %v", args[0], err), err: err}
	}
	return err
}

func (a *app) lockCmd() *cobra.Command {
	var ttl int64
	cmd := &cobra.Command{
		Use:   "lock NAME [COMMAND [ARGUMENT…]]",
		Short: "Hold a lock until Ctrl-C, or while a command runs",
		Long: `Lock waits until nobody else holds the lock and prints the key that stands for it;
its create revision grows from holder to holder. The lock ends with this process,
or its time to live later. It excludes the locks of etcd's clients too.`,
		Example: `  tagma lock nightly
  tagma lock --ttl 30 nightly -- ./backup.sh --full`,
		Args: args(1, 1<<10, "a name, and a command"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 && args[1] == "--" {
				args = slices.Delete(args, 1, 2)
			}
			return a.hold(cmd.Context(), ttl, args[0], nil, func(ctx context.Context, c *client.Client, key []byte, revision int64) error {
				if len(args) == 1 {
					return a.stay(ctx, c, key)
				}
				return a.child(ctx, args[1:], fmt.Sprintf("ETCD_LOCK_KEY=%s", key), fmt.Sprintf("ETCD_LOCK_REV=%d", revision))
			})
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	cmd.Flags().Int64Var(&ttl, "ttl", 10, "`seconds` after which the lock ends if this process cannot be heard")
	cmd.Flags().SetInterspersed(false) // what follows the name is the command's
	return cmd
}

func (a *app) electCmd() *cobra.Command {
	var ttl int64
	var listen bool
	cmd := &cobra.Command{
		Use:   "elect NAME [PROPOSAL]",
		Short: "Take part in an election, or follow one",
		Long: `Elect waits until it is elected, prints its key and proposal, and stays so until
Ctrl-C. With --listen it prints who is elected, and whoever follows.`,
		Example: `  tagma elect scheduler host-a:9000
  tagma elect --listen scheduler`,
		Args: args(1, 2, "a name, and a proposal"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if listen != (len(args) == 1) {
				return usage("give a proposal, or --listen without one", "whether to take part is not clear")
			}
			if !listen {
				return a.hold(cmd.Context(), ttl, args[0], []byte(args[1]), func(ctx context.Context, c *client.Client, key []byte, revision int64) error {
					return a.stay(ctx, c, key)
				})
			}
			return a.with(func(c *client.Client) error {
				told := int64(0)
				for {
					pair, revision, ok, err := c.Holder(cmd.Context(), args[0])
					if err == nil && ok && pair.Mod != told {
						told = pair.Mod
						err = a.printer(c.Config().Cluster).answer(kv.RangeReply{KVs: []kv.KV{pair}, Count: 1}, revision)
					}
					if err == nil {
						_, err = c.Beyond(cmd.Context(), revision)
					}
					if cmd.Context().Err() != nil {
						return nil
					} else if err != nil {
						return err
					}
				}
			})
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	cmd.Flags().Int64Var(&ttl, "ttl", 10, "`seconds` after which another is elected if this process cannot be heard")
	cmd.Flags().BoolVarP(&listen, "listen", "l", false, "only say who is elected")
	return cmd
}
