package client

// A group refuses an operation of a later protocol version with kv.CodeMalformed. Groups upgrade
// one by one, and a restore can undo an upgrade, so the client sends the newer operation first and
// falls back if it is refused. Only this file takes that code for a missing feature.
//
// Frequent calls, such as scans, ask mayHave first and pass their error to noteLack. A login must
// not: only the replicas' agreed refusal of that very login may lead to a legacy one.

import (
	"context"
	"errors"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// upgradePoll is how long a client takes a group to lack a feature that it has refused.
const upgradePoll = 10 * time.Second

// errLacksFeature stands for the refusal of an operation that was not sent because of mayHave.
var errLacksFeature error = refusedBy(kv.CodeMalformed)

// lacks reports whether an operation that needs a feature was refused as by a group without it.
func lacks(f protocol.Feature, err error) bool {
	return !protocol.Has(protocol.Oldest, f) && errors.Is(err, kv.CodeMalformed)
}

// lack is a key of conn.Members.Lacks.
type lack struct {
	feature protocol.Feature
	shard   string // empty if it holds for the whole group
}

// lackOf confines a lack of SplitLeases to the shard that refused. A new shard may come from a split
// after the upgrade, and a plain renewal there would let the lease's other copies expire.
func (c *Client) lackOf(f protocol.Feature) lack {
	if f == protocol.SplitLeases {
		return lack{f, string(c.conn.Name)}
	}
	return lack{feature: f}
}

// mayHave reports false if c's group has refused a feature within upgradePoll.
func (c *Client) mayHave(f protocol.Feature) bool {
	_, refused := c.conn.Members().Lacks.Load(c.lackOf(f))
	return !refused
}

// noteLack is lacks, and remembers the refusal for mayHave unless op is malformed in every version.
func (c *Client) noteLack(f protocol.Feature, op kv.Op, err error) bool {
	if !lacks(f, err) {
		return false
	}
	if _, invalid := (kv.Machine{}).Inspect(c.envelope(op).Encode()); invalid == nil {
		known, key := &c.conn.Members().Lacks, c.lackOf(f)
		if _, noted := known.LoadOrStore(key, struct{}{}); !noted {
			time.AfterFunc(upgradePoll, func() { known.Delete(key) })
		}
	}
	return true
}

// groupLimits reads the limits of c's group, which include its protocol version.
func (c *Client) groupLimits(ctx context.Context) (kv.Limits, error) {
	limits, _, err := replyOf[kv.Limits](c.read(ctx, kv.GetLimits{}.Encode(), false))
	if lacks(protocol.LargeOperations, err) {
		return kv.LimitsAt(protocol.Oldest, machine.Limits{}), nil
	}
	return limits, err
}
