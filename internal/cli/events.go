package cli

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// eventFlags are the flags of events.
type eventFlags struct {
	filter      health.EventFilter
	kinds       []string
	since, grep string
}

func (a *app) eventsCmd() *cobra.Command {
	var e eventFlags
	cmd := a.viewCmd(&cobra.Command{
		Use:   "events",
		Short: "Show what changed in the cluster, when, and who signed it",
		Long: `Events prints the cluster's history, oldest first: the operators' commands with their
signers, and changes of nodes and groups, evictions, moves, splits, upgrades, backups and
recoveries. Times are in UTC.

Group 0 keeps the last 4,096 commands and the last 1,024 events of each other kind, and
reading them needs its quorum. A client key that is confined to keyspaces cannot read them.

A command is recorded once it is submitted with enough signatures, even if the cluster
refuses it. An event names at most 32 signers, and a command of more than 8 KiB only by its
hash. The kind health covers nodes that stop or resume answering, and disks that fill.
A restored cluster has the events up to its backup, and numbers new ones from there. After
the restore or rebuild of a whole cluster, the IDs of moves start again at 1.`,
		Example: `  tagma events
  tagma events --kind command --signer elm --since 168h
  tagma events --grep 'node 3\b'
  tagma events --after 1200 --limit 0 -w json      # for a log collector`,
		PreRunE: func(*cobra.Command, []string) error { return e.resolve(time.Now()) },
	}, func(ctx context.Context, v clusterView, _ []string) error {
		h, err := health.ReadHistory(ctx, v.conn, e.filter)
		if err != nil {
			return err
		}
		return a.printEvents(h)
	})
	f := cmd.Flags()
	f.StringSliceVar(&e.kinds, "kind", nil, "only these `kinds`: "+strings.Join(directory.EventKindNames(), ", "))
	f.StringVar(&e.since, "since", "", "only events since a `time`, such as 24h, 2026-05-01 or 2026-05-01T08:00:00Z")
	f.StringVar(&e.filter.Signer, "signer", "", "only events signed by the operator with this `name`, or whose key starts with these 8 or more digits")
	f.StringVar(&e.grep, "grep", "", "only events whose text matches a regular `expression`, ignoring case")
	f.Uint64Var(&e.filter.After, "after", 0, "only events after this `ID`")
	f.IntVar(&e.filter.Limit, "limit", 100, "the `number` of newest events to show; 0 for all")
	return cmd
}

// resolve completes the filter.
func (e *eventFlags) resolve(now time.Time) (err error) {
	if e.filter.Limit < 0 {
		return usage("give a positive number, or 0 for all events", "--limit %d is negative", e.filter.Limit)
	}
	if e.grep != "" {
		if e.filter.Text, err = regexp.Compile("(?i)" + e.grep); err != nil {
			return usage(`write \ before characters such as ( and [`, "--grep: %v", err)
		}
	}
	if e.since != "" {
		if e.filter.Since, err = parseSince(e.since, now); err != nil {
			return err
		}
	}
	e.filter.Kinds, err = health.ParseEventKinds(e.kinds...)
	return err
}

func parseSince(text string, now time.Time) (time.Time, error) {
	if age, err := time.ParseDuration(text); err == nil && age >= 0 {
		return now.Add(-age), nil
	}
	for _, layout := range []string{time.RFC3339, time.DateTime, time.DateOnly} {
		if t, err := time.Parse(layout, text); err == nil {
			return t, nil
		}
	}
	return time.Time{}, usage("give a duration such as 24h, a date such as 2026-05-01, or an RFC 3339 time", "--since %q is not a time", text)
}

func (a *app) printEvents(h health.History) error {
	var text listing
	text.line("ID\tTIME\tKIND\tSIGNED BY\tEVENT")
	for _, e := range h.Events {
		what := e.Text
		if e.Refusal != "" {
			what = "REFUSED: " + what + "\nReason: " + e.Refusal
		}
		text.line("%d\t%s\t%s\t%s\t%s", e.ID, e.Time.Format(time.DateTime), e.Kind, signedBy(e), strings.ReplaceAll(what, "\n", "\n\t\t\t\t"))
	}
	if h.More {
		a.notice("these are the newest %d events; --limit 0 shows all", len(h.Events))
	} else if h.Expired > 0 {
		a.notice("%d old events have expired", h.Expired)
	}
	return a.printListing(&text, struct {
		Format int `json:"format"`
		health.History
	}{1, h})
}

func signedBy(e health.Event) string {
	var names []string
	for _, s := range e.Signers {
		names = append(names, s.String())
	}
	if rest := e.Signed - len(e.Signers); rest > 0 {
		names = append(names, fmt.Sprintf("%d more", rest))
	}
	if len(names) == 0 {
		return "-"
	}
	return strings.Join(names, ", ")
}
