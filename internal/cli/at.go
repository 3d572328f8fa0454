package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/tool/moment"
	"github.com/tagma-db/tagma/kv"
)

// timeFlag is a moment in the past: an RFC 3339 time, or an age.
type timeFlag struct {
	text string // as it was given; empty if it was not
	past moment.Past
}

func (f *timeFlag) String() string { return f.text }
func (*timeFlag) Type() string     { return "string" }

func (f *timeFlag) given() bool { return f.text != "" }

// Set refuses an empty value, because `--at "$UNSET"` must not mean the present.
func (f *timeFlag) Set(text string) error {
	past, err := moment.Parse(text)
	if err != nil {
		return err
	}
	*f = timeFlag{text, past}
	return nil
}

func (f *timeFlag) resolve(ctx context.Context, s store) (time.Time, error) {
	c, err := leaseHolder(s, []byte{0}) // any shard will do; a client key may be confined to the table
	if err != nil {
		return time.Time{}, err
	}
	return f.past.Resolve(ctx, c)
}

const atHelp = `--at takes a time such as 2026-03-01T14:05:00Z, or an age such as 10m, by the cluster's clock.
The keys then have no write from after that time, and may lack those of the second before it.
They have all of each transaction or none of it.`

// pastPosition is where a store stood at a moment.
type pastPosition struct {
	time   time.Time
	moment client.Moment // of a keyspace
	cursor string        // of a table
}

// positionAt turns the value of --at into a moment or a cursor for some keys.
func (a *app) positionAt(cmd *cobra.Command, s store, keys kv.Interval, at *timeFlag) (p pastPosition, err error) {
	ctx := cmd.Context()
	if p.time, err = at.resolve(ctx, s); err != nil {
		return p, err
	}
	t, isTable := s.(*client.Table)
	if !isTable {
		p.moment, err = s.(*client.Client).MomentAt(ctx, p.time)
		return p, err
	}
	m, err := t.ControlPlane().MomentAt(ctx, keys, p.time)
	if err != nil {
		return p, err
	}
	if !m.Whole {
		a.warn(cmd, beforeUpgrade(p.time)+" can appear in part")
	}
	p.cursor = m.Cursor
	return p, nil
}

// beforeUpgrade begins the warning for a time at which each shard dated its part of a transaction by itself.
func beforeUpgrade(at time.Time) string {
	return at.UTC().Format(time.RFC3339) + " is before `tagma upgrade` to this release, so a transaction across shards from the seconds around it"
}

// jsonAt tells what --at has resolved to.
type jsonAt struct {
	Time     string `json:"time"`
	Revision int64  `json:"revision,omitempty"` // of a keyspace
}

// json returns nil without --at.
func (p pastPosition) json() *jsonAt {
	if p.time.IsZero() {
		return nil
	}
	return &jsonAt{p.time.UTC().Format(time.RFC3339), p.moment.Revision}
}

// compactedMeanwhile explains a read at a time that still worked when it was resolved.
func compactedMeanwhile(err error, p pastPosition) error {
	return advice.Wrap(err, "give a later time", "the history of %s was compacted while it was being read", p.time.UTC().Format(time.RFC3339))
}
