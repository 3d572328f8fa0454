package governed

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
	"github.com/tagma-db/tagma/kv"
)

// startWith is start with further options.
func startWith(t *w.Transcript, size, groups int, edit func(*host.Options)) *cluster {
	return startAt(t, func(o *host.Options) {
		t.Version().Configure(o)
		edit(o)
	}, size, quorum.Size(size).Quorum(), groups)
}

// visit opens a session in each of so many new keyspaces.
func (c *cluster) visit(keyspaces int) {
	for i := range keyspaces {
		c.Use(w.Caller, fmt.Sprint("visited", i))
		c.Post(w.Get("a").Encode())
		c.Reply()
	}
	c.Note("visited %d keyspaces", keyspaces)
}

// sessionSweeps has too many sessions for one step, and one that is still in use at the first pass.
func sessionSweeps(t *w.Transcript) {
	c := start(t, 1, 1)
	c.Do("first", w.Put("a", "1"))
	first := c.Client
	c.visit(400)
	c.wait(3_000_000)
	c.in("default", "later", w.Put("b", "1"))
	for range 10 {
		due := c.Host().Due()
		if due == 0 {
			break
		}
		c.wait(due - t.Wall)
	}
	c.Client = first
	c.Repeat("repeated after the sweep", w.Put("a", "1"))
}

func newKeyspaces(t *w.Transcript) {
	c := startWith(t, 1, 1, func(o *host.Options) { o.Sessions.Records = 1 })
	c.visit(255)
	c.in("last", "at the limit", all)
	for _, millis := range []int64{0, 3_600_000, 1} {
		c.wait(millis)
		c.in("further", "beyond it", all)
	}
}

func shortRequests(t *w.Transcript) {
	c := start(t, 1, 1)
	c.fill(3000, 1)
	c.many("scans between puts", 80, func(i int) kv.Op {
		if i%2 == 0 {
			return kv.Range{Interval: w.Everything, CountOnly: true}
		}
		return w.Put("last", fmt.Sprint(i))
	})
	c.in("default", "the last that ran", w.Get("last"))
}

// lazyBoundaries shows where boundaries fall, because changes enter the partition trees only there.
func lazyBoundaries(t *w.Transcript) {
	c := start(t, 1, 1)
	write := func(name string, slots int, millis int64, bytes int) {
		for range slots {
			t.Wall += millis
			c.Do(name, w.Put("a", strings.Repeat("v", bytes)))
		}
	}
	write("deferred", 14, 500, 2<<10)
	write("by slots", 20, 1, 2<<10)
	write("almost pauses", 6, 999, 2<<10)
	write("pauses", 4, 1000, 2<<10)
	write("too little work", 6, 700, 1)
	write("too much work", 6, 700, 200<<10)
	c.say("a member asks", c.keys[0], 0, group.CheckpointDemand())
	write("until that expires", 30, 500, 2<<10)
	c.wait(3000)
}

// earlyReplies keeps the tentative replies of a replica from its client.
type earlyReplies struct {
	host.Outbox
	config *message.Config
	seen   *[]string // of the whole group, since the last request
}

func (o earlyReplies) ToClient(key auth.PublicKey, f *wire.Frame) {
	if m, err := message.Decode(o.config, f); err == nil {
		if p, ok := m.Reply(); ok && p.Status == message.Tentative {
			*o.seen = append(*o.seen, fmt.Sprintf("%x", p.Digest[:8]))
			return
		}
	}
	o.Outbox.ToClient(key, f)
}

func tentativeReplies(t *w.Transcript) {
	var seen []string
	c := startWith(t, 4, 1, func(o *host.Options) { o.Tentative, o.Outbox = true, earlyReplies{o.Outbox, o.Config, &seen} })
	for _, base := range []uint64{0, 1 << 48} { // clients that accept them number their requests above the second
		c.Use(w.Caller, "default")
		c.SkipNumbers(base)
		for _, op := range []kv.Op{w.Put("a", "1"), setIfAbsent("k"), all} {
			seen = nil
			c.Do("final", op)
			c.Note("tentative: %s", slices.Compact(seen)) // timing decides how many replicas send one
		}
	}
}
