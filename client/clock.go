package client

import (
	"context"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/route"
)

// Now returns the time of the group that serves the client's keyspace or route. That is the
// median of the host clocks of a quorum of its members, so faulty ones cannot move it outside
// the range of the correct ones. The result may lag by a round trip, and does not depend on this
// computer's clock.
//
// Now writes nothing. It needs direct connections to a quorum, and a key that may read the keyspace.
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
	millis   int64
	received time.Time
	err      error
}

func (c *Client) medianClock(ctx context.Context) (time.Time, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	m := c.conn.Members()
	readings := make(chan clockReading, len(m.IDs))
	for seat, n := range m.Placement.Nodes {
		go func() { readings <- c.readClock(ctx, route.Node{ID: m.IDs[seat], Node: n}) }()
	}
	began, quorum := time.Now(), m.Config.Size().Quorum()
	var clocks []int64 // as they stood at began
	var failure error
	for range m.Placement.Nodes {
		r := <-readings
		if r.err != nil {
			failure = r.err
			continue
		}
		clocks = append(clocks, r.millis-r.received.Sub(began).Milliseconds())
		if len(clocks) == quorum {
			slices.Sort(clocks)
			return time.UnixMilli(clocks[(quorum-1)/2]).Add(time.Since(began)), nil
		}
	}
	return time.Time{}, tableError(failure, "try again; see `tagma status`",
		"only %d members have told their time, and %d are needed: %s", len(clocks), quorum, causeOf(failure))
}

func (c *Client) readClock(ctx context.Context, n route.Node) clockReading {
	answer, err := c.conn.Ask(ctx, n, 0, &control.GetVitals{})
	if vitals, ok := answer.(*control.Vitals); ok {
		return clockReading{millis: vitals.ClockMillis, received: time.Now()}
	} else if err == nil {
		err = Refuse("see `tagma doctor`", "node %d does not tell its time", n.ID)
	}
	return clockReading{err: err}
}
