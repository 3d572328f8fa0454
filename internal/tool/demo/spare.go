package demo

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/kv"
)

// writeInterval is the pause between the writes of a demo with a spare node.
const writeInterval = 250 * time.Millisecond

// addSpare adds a node that gets no replicas until another loses them, unless there is one.
func (d buttons) addSpare(ctx context.Context) error {
	if err := d.options.StopRebalancing(ctx); err != nil {
		return err
	}
	if known := d.newestDirectory(); known != nil && slices.ContainsFunc(known.Nodes, func(n *directory.Node) bool { return n.State == directory.Active && len(n.Groups) == 0 }) {
		return nil
	}
	n, err := d.add(ctx)
	if err != nil {
		return err
	}
	d.options.Notice("node %d is a spare: it takes the place of a node that is convicted of lying", n.ID)
	return errors.Join(d.write(d.file), d.await(ctx, d.exits))
}

// expelled reports whether a node is convicted and has lost its key, so that it cannot run.
func (d *Demo) expelled(id int) bool {
	known := d.newestDirectory()
	return known != nil && known.Convicted(id) && known.Node(id).Destroyed()
}

// narrator keeps writing, and prints each step by which the cluster removes a liar.
type narrator struct {
	client *client.Client
	conn   *admin.Conn
	log    func(format string, args ...any)

	seen         uint64 // the newest event
	done, failed int    // writes
}

// narrate runs a narrator until stop is called. It prints nothing before the demo is ready.
func (d *Demo) narrate(ctx context.Context, ready *atomic.Bool) (stop func(), _ error) {
	o := client.Options{Dir: d.dir, Keyspace: keyspace}
	c, err := client.Open(o)
	if err != nil {
		return nil, err
	}
	conn, err := admin.Open(o)
	if err != nil {
		c.Close()
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { (&narrator{client: c, conn: conn, log: d.options.Log}).run(ctx, d.started, ready) })
	return func() {
		cancel()
		running.Wait()
		conn.Close()
		c.Close()
	}, nil
}

func (n *narrator) run(ctx context.Context, since time.Time, ready *atomic.Bool) {
	tick := time.NewTicker(writeInterval)
	defer tick.Stop()
	for i := 0; ; i++ {
		if _, _, err := n.client.Put(ctx, kv.Put{Key: []byte("heartbeat"), Value: time.Now().UTC().AppendFormat(nil, time.RFC3339Nano)}); err == nil {
			n.done++
		} else {
			n.failed++
		}
		if i%4 == 0 && ready.Load() {
			n.tell(ctx, since)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// tell prints the new events. If it cannot read them, the next call does.
func (n *narrator) tell(ctx context.Context, since time.Time) {
	h, err := health.ReadHistory(ctx, n.conn, health.EventFilter{Kinds: 1<<directory.EventConviction | 1<<directory.EventGroup, After: n.seen, Since: since})
	if err != nil {
		return
	}
	for _, e := range h.Events {
		n.seen = e.ID
		n.log("%s %s (writes so far: %d done, %d failed)", e.Time.Local().Format(time.TimeOnly), e.Text, n.done, n.failed)
	}
}
