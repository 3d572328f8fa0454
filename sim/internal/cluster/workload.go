package cluster

import (
	"fmt"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/kv"
)

// workload makes an operation, which must contain the unique number.
type workload func(c *client, unique int64) kv.Op

var counterKey = []byte("counter")

// increment raises the version of a key.
func increment(_ *client, unique int64) kv.Op {
	return kv.Put{Key: counterKey, Value: fmt.Append(nil, unique), PrevKV: true}
}

func readAll(_ *client, unique int64) kv.Op {
	return kv.Range{Interval: kv.Prefix([]byte("c")), Limit: 1000 + unique}
}

// longRow writes a row that needs several pages.
func longRow(c *client, unique int64) kv.Op {
	return kv.Put{Key: fmt.Append(nil, "cell", unique%3), Value: fmt.Append(make([]byte, c.w.between(1100, 2500)), unique)}
}

func deletion(_ *client, unique int64) kv.Op {
	return kv.DeleteRange{Interval: kv.Interval{Key: []byte("cell"), End: fmt.Append(nil, "cell", unique%3, unique)}}
}

func compaction(c *client, unique int64) kv.Op {
	return c.once(kv.Compact{Revision: int64(c.space.revision())}, unique)
}

// leasing grants a lease, and then uses or revokes it.
func leasing(c *client, unique int64) kv.Op {
	id := c.lease
	if c.lease = 0; id == 0 {
		c.lease = unique
		return kv.Grant{ID: unique, TTL: kv.MinTTL}
	}
	return pick[kv.Op](c.w, kv.Revoke{ID: id}, kv.KeepAlive{ID: id}, kv.Put{Key: []byte("claim"), Lease: id})
}

func mixed(c *client, unique int64) kv.Op {
	return pick[workload](c.w, increment, increment, readAll, readAll, readAll, longRow, deletion, compaction, leasing)(c, unique)
}

// once returns op, unless it would not be unique.
func (c *client) once(op kv.Op, unique int64) kv.Op {
	if c.w.truth.ops[string(op.Encode())] != nil {
		return increment(c, unique)
	}
	return op
}

func (c *client) begin(next workload) *operation {
	op := next(c, c.w.unique())
	if kv.ReadOnly(op) {
		return c.submit(op.Encode(), 0)
	}
	return c.submit(op.Encode(), directory.Write)
}

// do runs operations together and waits for them.
func (c *client) do(all ...workload) {
	for _, next := range all {
		c.begin(next)
	}
	c.w.await("the operations of a client", c.idle)
}

func (c *client) idle() bool { return len(c.open) == 0 }

// run starts a closed loop of at most count operations, with pauses of up to think.
func (c *client) run(next workload, count int, think millis) {
	c.loop(func() *operation { return c.begin(next) }, count, think)
}

// loop is run for operations that are started by a function.
func (c *client) loop(begin func() *operation, count int, think millis) {
	load := c.load
	c.w.after(c.w.between(0, think), func() {
		if c.load == load && count > 0 {
			begin().then = func() {
				if c.load == load {
					c.loop(begin, count-1, think)
				}
			}
		}
	})
}

// fill writes count keys of about size bytes.
func (c *client) fill(key func(i int) []byte, count, size int) {
	for i := range count {
		if c.submit(kv.Put{Key: key(i), Value: fmt.Append(make([]byte, size), len(c.w.truth.ops))}.Encode(), directory.Write); i%50 == 49 {
			c.w.await("puts", c.idle)
		}
	}
	c.w.await("puts", c.idle)
}

func numbered(i int) []byte { return fmt.Append(nil, "row", i) }
