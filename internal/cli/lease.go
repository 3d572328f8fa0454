package cli

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/kv"
)

// The shapes of answers about leases, whose header has no name.
type jsonLease struct {
	*jsonHeader
	ID  int64
	TTL int64
}

type jsonTimeToLive struct {
	*jsonHeader
	ID         int64    `json:"id"`
	TTL        int64    `json:"ttl"`
	GrantedTTL int64    `json:"granted-ttl"`
	Key        [][]byte `json:"keys"`
}

type jsonLeases struct {
	*jsonHeader
	Leases []jsonLeaseID `json:"leases"`
}

type jsonLeaseID struct {
	ID int64 `json:"id"`
}

func (a *app) leaseCmd() *cobra.Command {
	cmd := groupCmd("lease", "Manage leases, which expire keys after a TTL")
	cmd.AddCommand(a.leaseShowCmd(), a.leaseKeepCmd(),
		a.leaf("grant SECONDS", "Create a lease with a TTL in seconds", "60", func(cmd *cobra.Command, c *client.Client, args []string) error {
			ttl, err := strconv.ParseInt(args[0], 10, 64)
			if err != nil {
				return usage("give a number of seconds", "%q is not a valid TTL", args[0])
			}
			lease, err := c.Grant(cmd.Context(), ttl)
			if err != nil {
				return err
			}
			return a.tell(&jsonLease{a.header(c, lease.Revision), lease.ID, lease.TTL}, "lease %016x granted with TTL(%ds)", lease.ID, lease.TTL)
		}),
		a.leaf("revoke ID", "Revoke a lease and delete its keys", "2be7547fbc6a5afa", func(cmd *cobra.Command, c *client.Client, args []string) error {
			id, err := parseLease(args[0])
			if err != nil {
				return err
			}
			revision, err := c.Revoke(cmd.Context(), id)
			if err != nil {
				return err
			}
			return a.tell(&jsonDone{a.header(c, revision)}, "lease %016x revoked", id)
		}),
		a.leaf("list", "List all leases", "", func(cmd *cobra.Command, c *client.Client, _ []string) error {
			list, text := jsonLeases{Leases: []jsonLeaseID{}}, ""
			for more, last := true, int64(0); more; {
				reply, revision, err := replied[kv.LeasesReply](c.Execute(cmd.Context(), kv.Leases{After: last}))
				if err != nil {
					return err
				}
				for _, last = range reply.IDs {
					list.Leases, text = append(list.Leases, jsonLeaseID{last}), text+fmt.Sprintf("\n%016x", last)
				}
				list.jsonHeader, more = a.header(c, revision), reply.More
			}
			return a.tell(&list, "found %d leases%s", len(list.Leases), text)
		}))
	return cmd
}

func (a *app) leaseShowCmd() *cobra.Command {
	var keys bool
	show := a.leaf("timetolive ID", "Show a lease's remaining TTL", "--keys 2be7547fbc6a5afa", func(cmd *cobra.Command, c *client.Client, args []string) error {
		id, err := parseLease(args[0])
		if err != nil {
			return err
		}
		reply, revision, err := replied[kv.LeaseReply](c.ExecuteAll(cmd.Context(), kv.TimeToLive{ID: id, Keys: keys}, nil))
		if errors.Is(err, kv.CodeLeaseNotFound) {
			return a.tell(&jsonTimeToLive{a.header(c, revision), id, -1, 0, nil}, "lease %016x already expired", id)
		} else if err != nil {
			return err
		}
		text, held := "", []string{}
		for _, key := range reply.Keys {
			held = append(held, escapeName(string(key)))
		}
		if keys {
			text = fmt.Sprintf(", attached keys(%v)", held)
		}
		return a.tell(&jsonTimeToLive{a.header(c, revision), id, reply.Left / 1000, reply.TTL, reply.Keys},
			"lease %016x granted with TTL(%ds), remaining(%ds)%s", id, reply.TTL, reply.Left/1000, text)
	})
	show.Flags().BoolVar(&keys, "keys", false, "list its keys")
	return show
}

func (a *app) leaseKeepCmd() *cobra.Command {
	var once bool
	keep := a.leaf("keep-alive ID", "Renew a lease until Ctrl-C", "2be7547fbc6a5afa", func(cmd *cobra.Command, c *client.Client, args []string) error {
		id, err := parseLease(args[0])
		if err != nil {
			return err
		}
		return a.keep(cmd.Context(), c, id, once)
	})
	keep.Flags().BoolVar(&once, "once", false, "renew once and exit")
	return keep
}

// keep is client.Keep that tells.
func (a *app) keep(ctx context.Context, c *client.Client, id int64, once bool) error {
	ttl, alive := time.Duration(0), time.Now()
	for {
		asked := time.Now()
		reply, revision, err := replied[kv.LeaseReply](c.Execute(ctx, kv.KeepAlive{ID: id}))
		var e *client.Error
		switch {
		case err == nil:
			ttl = time.Duration(reply.TTL) * time.Second
			alive = asked.Add(ttl)
			err = a.tell(&jsonLease{a.header(c, revision), id, reply.TTL}, "lease %016x keepalived with TTL(%d)", id, reply.TTL)
			if err != nil && !once {
				return advice.Wrap(err, "start the command again before the lease expires", "the lease is no longer renewed: %v", err)
			}
		case ctx.Err() != nil && !once:
			return nil // Ctrl-C is how it ends
		case errors.Is(err, kv.CodeLeaseNotFound) && !once:
			if a.format != "simple" {
				return nil
			}
			return printLine(a.out, "lease %016x expired or revoked.", id)
		case !once && errors.As(err, &e) && e.Err == nil && time.Now().Before(alive):
			err = nil // no answer in time
		}
		if err != nil || once {
			return err
		}
		async.Sleep(ctx, renewalPause(ttl, asked, alive))
	}
}

// renewalPause counts a third of the TTL from the start of the last renewal, as client.Keep does.
func renewalPause(ttl time.Duration, asked, alive time.Time) time.Duration {
	return min(time.Until(asked.Add(ttl/3)), time.Until(alive)/2)
}

func parseLease(text string) (int64, error) {
	id, err := strconv.ParseInt(text, 16, 64)
	if err != nil {
		return 0, usage("give it as `tagma lease list` prints it", "%q is not a valid lease ID", text)
	}
	return id, nil
}
