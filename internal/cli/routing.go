package cli

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/files"
)

// routingFlags say how a client reaches the cluster.
type routingFlags struct {
	via      coordinators
	trustAge time.Duration
}

func (r *routingFlags) add(cmd *cobra.Command) {
	cmd.Flags().Var(&r.via, "via", "send operations through these coordinator `nodes`, best first: ID or ID=HOST:PORT, separated by commas")
	cmd.Flags().DurationVar(&r.trustAge, "trust-age", 0, "fail if the membership was last confirmed longer ago than this, e.g. 720h (0 disables)")
}

func (r *routingFlags) apply(o client.Options) client.Options {
	o.Coordinators, o.Addresses, o.TrustAge = r.via.ids, r.via.addresses, r.trustAge
	return o
}

// coordinators is the value of --via.
type coordinators struct {
	given     []string
	ids       []int
	addresses map[int]string
}

func (c *coordinators) String() string { return strings.Join(c.given, ",") }
func (c *coordinators) Type() string   { return "nodes" }

func (c *coordinators) Set(text string) error {
	for item := range strings.SplitSeq(text, ",") {
		number, address, addressed := strings.Cut(strings.TrimSpace(item), "=")
		id, err := strconv.Atoi(number)
		if err != nil || id < 0 || addressed && files.CheckAddress(address) != nil {
			return errors.New("write a node ID or ID=HOST:PORT, such as 2 or 2=gate.example.org:7402")
		}
		if c.given, c.ids = append(c.given, item), append(c.ids, id); addressed {
			if c.addresses == nil {
				c.addresses = map[int]string{}
			}
			c.addresses[id] = address
		}
	}
	return nil
}
