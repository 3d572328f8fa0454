package cli

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/kv"
)

const historyFlagHelp = "keep old revisions for this `period`, such as 24h; forever keeps all, and default follows the setting table-history"

// historyFlag is the period of a table's history, as Table.SetHistory takes it.
type historyFlag struct {
	text   string // empty if it was not given
	period time.Duration
}

func (f *historyFlag) String() string { return f.text }
func (*historyFlag) Type() string     { return "string" }

// Set refuses 0, which means for ever in the cluster's setting, but which others would take for no history.
func (f *historyFlag) Set(text string) error {
	var period time.Duration
	switch text {
	case "default":
	case "forever":
		period = client.KeepForever
	default:
		var err error
		period, err = time.ParseDuration(text)
		if err != nil || period < kv.MinHistory*time.Millisecond || period > kv.MaxHistory*time.Millisecond {
			return errors.New("want a period from 1s to 87600h, or forever, or default")
		}
	}
	*f = historyFlag{text, period}
	return nil
}

// periodText writes a period as historyFlag reads it.
func periodText(period time.Duration) string {
	switch period {
	case 0:
		return "default"
	case client.KeepForever:
		return "forever"
	}
	text := period.String()
	if period%time.Minute == 0 {
		text = strings.TrimSuffix(text, "0s")
	}
	if period%time.Hour == 0 {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// historyReport is a table's history in a tableReport.
type historyReport struct {
	Period string `json:"period"`           // the table's own, or "default"
	Keeps  string `json:"keeps,omitempty"`  // what results from that, the cluster's setting and the stream
	Stream string `json:"stream,omitempty"` // what its stream needs
	Uneven bool   `json:"uneven,omitempty"`

	Permanent bool `json:"permanent,omitempty"` // the operators' setting overrides all periods
}

// newHistoryReport takes the cluster's setting in milliseconds.
func newHistoryReport(h client.TableHistory, setting int64) *historyReport {
	keeps := h.Period
	if keeps == 0 {
		keeps = time.Duration(setting) * time.Millisecond
	}
	if keeps == 0 {
		keeps = client.KeepForever
	}
	r := &historyReport{Period: periodText(h.Period), Keeps: periodText(max(keeps, h.Stream)), Uneven: h.Uneven}
	if h.Stream != 0 {
		r.Stream = periodText(h.Stream)
	}
	return r
}

func (r *historyReport) text() string {
	text := r.Keeps
	if r.Permanent {
		text += ", because it is permanent"
	} else if r.Keeps == r.Stream {
		text += ", for its stream"
	} else if r.Period == "default" {
		text += ", from the setting table-history"
	}
	if r.Uneven {
		text += "; its shards differ, so repeat the last change"
	}
	return text
}

func (a *app) tableCompactCmd() *cobra.Command {
	var keep uint32
	var history historyFlag
	var yes bool
	cmd := a.leaf("compact NAME", "Compact a table's history, or set how long it is kept", "orders --keep 1000", func(cmd *cobra.Command, c *client.Client, given []string) error {
		t, err := c.Table(cmd.Context(), given[0])
		if err != nil {
			return a.suggestKeyspace(cmd.Context(), err, given[0])
		}
		if history.text != "" {
			return a.setHistory(cmd.Context(), t, given[0], history.period)
		}
		if yes && keep == 0 {
			err = t.ControlPlane().TrimStream(cmd.Context())
		} else {
			err = t.Compact(cmd.Context(), int64(keep))
		}
		if err != nil {
			return err
		}
		if !cmd.Flags().Changed("keep") {
			a.notice("each shard keeps its last %d revisions; to free their space too, add --keep 0", keep)
		}
		return a.tell(tableReport{Format: 1, Name: given[0]}, "compacted table %s", given[0])
	})
	cmd.Long = `Compact discards old revisions of each shard at once. A fixed table needs it periodically.

A table that grows also compacts itself, and keeps the period that tagma table describe shows.
With --history, compact only sets that period. The history counts towards quotas, and the
period can be shortened at the quota. If the change is interrupted, repeat it.

A table with a DynamoDB stream keeps at least 24 hours, whatever its period is. Only
--keep 0 --yes discards them, and consumers that have not read them then get
TrimmedDataAccessException.`
	cmd.Example += "\n  tagma table compact orders --history 24h"
	f := cmd.Flags()
	f.Uint32Var(&keep, "keep", 10000, "`number` of past revisions that each shard keeps")
	f.Var(&history, "history", historyFlagHelp)
	f.BoolVar(&yes, "yes", false, "with --keep 0, also discard the records of the table's stream")
	return cmd
}

func (a *app) setHistory(ctx context.Context, t *client.Table, name string, period time.Duration) error {
	h, err := t.History(ctx)
	if err == nil {
		err = t.SetHistory(ctx, period)
	}
	if err != nil {
		return err
	}
	report, forStream := tableReport{Format: 1, Name: name, History: &historyReport{Period: periodText(period)}}, ""
	if h.Stream > period {
		report.History.Stream = periodText(h.Stream)
		forStream = "; it keeps at least " + report.History.Stream + " for its stream"
	}
	return a.tell(report, "set the history of table %s to %s%s", name, report.History.Period, forStream)
}

// checkTableAdmin precedes the creation of a table whose history will be set. It leaves a bad name to that creation.
func (a *app) checkTableAdmin(ctx context.Context, c *client.Client, name string) error {
	home, bad := catalog.Home(a.keyspace, name)
	if bad != nil {
		return nil
	}
	return c.Keyspace(home).ControlPlane().RequireAdmin(ctx)
}

// setFirstHistory follows the creation of a table, and so must not report that nothing was done.
func (a *app) setFirstHistory(ctx context.Context, t *client.Table, name string, history historyFlag) error {
	err := t.SetHistory(ctx, history.period)
	if err == nil {
		return nil
	}
	cause, _ := advice.Split(err)
	next := "run `tagma table compact " + shell.Operand(name, " --history "+shell.Word(history.text)+" --keyspace="+shell.Word(a.keyspace)) + "`"
	return &client.Error{Outcome: client.OutcomeUnknown, Err: err, Next: next, Cause: "the table was created, but its history may not be set (" + cause + ")"}
}
