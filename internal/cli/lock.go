package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/kv"
)

// hold gets a name and keeps it while do runs.
func (a *app) hold(ctx context.Context, ttl int64, name string, value []byte, do func(ctx context.Context, c *client.Client, key []byte, revision int64) error) error {
	return a.with(func(c *client.Client) error {
		claim, ctx := outcome.Begin(ctx), outcome.Unrecorded(ctx) // nothing remains once the lease has ended
		lease, err := c.Grant(ctx, ttl)
		if err != nil {
			claim.End(outcome.EffectOf(err))
			return err
		}
		defer func() { // at once, also after Ctrl-C: others wait
			end, cancel := context.WithTimeout(context.WithoutCancel(ctx), a.timeout)
			defer cancel()
			if _, err := c.Revoke(end, lease.ID); err == nil || errors.Is(err, kv.CodeLeaseNotFound) {
				claim.End(outcome.None)
			}
		}()
		held, lost := context.WithCancelCause(ctx)
		defer lost(nil)
		go func() {
			if err := c.Keep(held, lease.ID); err != nil {
				lost(advice.Wrap(err, "begin again", "the lease of %s has expired or was revoked, and another client may hold it now", name))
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
	run.Stdin, run.Stdout, run.Stderr = a.in, outcome.Direct(a.out), a.err
	run.Env = append(os.Environ(), env...)
	err := run.Run()
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return advice.Wrap(err, "", "%s failed: %v", args[0], err)
	}
	return err
}

// runLocked runs a command under a lock. Unlike hold, it does not take Ctrl-C for a success.
func (a *app) runLocked(ctx context.Context, ttl int64, name string, command []string) error {
	result := advice.Wrap(context.Canceled, "repeat the command", "interrupted before %s was started", command[0])
	err := a.hold(ctx, ttl, name, nil, func(ctx context.Context, _ *client.Client, key []byte, revision int64) error {
		result = a.child(ctx, command, fmt.Sprintf("ETCD_LOCK_KEY=%s", key), fmt.Sprintf("ETCD_LOCK_REV=%d", revision))
		return result
	})
	return cmp.Or(err, result)
}

func (a *app) lockCmd() *cobra.Command {
	var ttl int64
	cmd := &cobra.Command{
		Use:   "lock NAME [COMMAND [ARGUMENT…]]",
		Short: "Hold a lock until Ctrl-C, or while a command runs",
		Long: `Lock acquires a named lock and prints its key, whose create revision can serve as a
fencing token. The lock is released on exit, or after its TTL if the process
crashes. It is compatible with the locks of etcd's clients.`,
		Example: `  tagma lock nightly
  tagma lock --ttl 30 nightly -- ./backup.sh --full`,
		Args: args(1, 1<<10, "a name and an optional command"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 && args[1] == "--" {
				args = slices.Delete(args, 1, 2)
			}
			if len(args) > 1 {
				return a.runLocked(cmd.Context(), ttl, args[0], args[1:])
			}
			return a.hold(cmd.Context(), ttl, args[0], nil, func(ctx context.Context, c *client.Client, key []byte, _ int64) error {
				return a.stay(ctx, c, key)
			})
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	cmd.Flags().Int64Var(&ttl, "ttl", 10, "TTL of the lock's lease in `seconds`")
	cmd.Flags().SetInterspersed(false) // what follows the name is the command's
	return cmd
}

func (a *app) electCmd() *cobra.Command {
	var ttl int64
	var listen bool
	cmd := &cobra.Command{
		Use:   "elect NAME [PROPOSAL]",
		Short: "Campaign in a leader election, or observe one",
		Long: `Elect waits to become the leader, prints its key and proposal, and leads until
Ctrl-C. With --listen it prints the current leader and each change of leader.`,
		Example: `  tagma elect scheduler host-a:9000
  tagma elect --listen scheduler`,
		Args: args(1, 2, "a name and an optional proposal"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if listen != (len(args) == 1) {
				return usage("give a proposal, or --listen without one", "exactly one of a proposal and --listen is required")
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
						_, err = c.AwaitVersion(cmd.Context(), uint64(revision))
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
	cmd.Flags().Int64Var(&ttl, "ttl", 10, "TTL of the leader's lease in `seconds`")
	cmd.Flags().BoolVarP(&listen, "listen", "l", false, "observe the election without campaigning")
	return cmd
}
