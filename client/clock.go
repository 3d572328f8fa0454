package client

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/route"
)

// Now returns the time of the group that serves the client's keyspace or route. That is the
// median of the host clocks of a quorum of its members, so faulty ones cannot move it outside
// the range of the correct ones. The result may lag by a round trip, and does not depend on this
// computer's clock.
//
// Now writes nothing. It needs a key that may read the keyspace.
// With a key that is confined to a table, call it on a client that [Table.Route] returns.
func (c *Client) Now(ctx context.Context) (time.Time, error) {
	return follow(c, func(c *Client) (time.Time, error) {
		if _, err := c.currentRevision(ctx); err != nil { // this finds the present members
			return time.Time{}, err
		}
		return c.medianClock(ctx)
	})
}

// clockReading is a member's answer.
type clockReading struct {
	seat     int
	millis   int64
	received time.Time
	err      error
}

func (c *Client) medianClock(ctx context.Context) (time.Time, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	m := c.conn.Members()
	began, quorum := time.Now(), m.Config.Size().Quorum()
	clocks := map[int]int64{} // by seat, as they stood at began
	failure := errors.New("the others did not answer")
	for r := range c.readClocks(ctx, m) {
		if r.err != nil {
			failure = r.err
			continue
		}
		clocks[r.seat] = r.millis - r.received.Sub(began).Milliseconds()
		if len(clocks) == quorum {
			median := slices.Sorted(maps.Values(clocks))[(quorum-1)/2]
			return time.UnixMilli(median).Add(time.Since(began)), nil
		}
	}
	return time.Time{}, tableError(failure, "try again; see `tagma status`",
		"only %d members have told their time, and %d are needed: %s", len(clocks), quorum, causeOf(failure))
}

// readClocks asks every member directly, and through the relays. The channel is closed when all have ended.
func (c *Client) readClocks(ctx context.Context, m *conn.Members) <-chan clockReading {
	relays := c.conn.Relays(m)
	readings := make(chan clockReading, len(m.IDs)*(1+len(relays)))
	tell := func(seat int, answer control.Message) {
		if vitals, ok := answer.(*control.Vitals); ok {
			readings <- clockReading{seat: seat, millis: vitals.ClockMillis, received: time.Now()}
		} else {
			readings <- clockReading{err: Refuse("see `tagma doctor`", "node %d does not tell its time", m.IDs[seat])}
		}
	}
	var asking sync.WaitGroup
	for seat, n := range m.Placement.Nodes {
		asking.Go(func() {
			answer, err := c.conn.Ask(ctx, route.Node{ID: m.IDs[seat], Node: n}, 0, &control.GetVitals{})
			if err != nil {
				readings <- clockReading{err: err}
				return
			}
			tell(seat, answer)
		})
	}
	for _, via := range relays {
		asking.Go(func() { c.conn.AskThrough(ctx, via, m, &control.GetVitals{}, tell) })
	}
	go func() {
		asking.Wait()
		close(readings)
	}()
	return readings
}
