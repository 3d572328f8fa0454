package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/tool/dynamoitems"
	"github.com/tagma-db/tagma/kv"
)

const watchHelp = `Watch prints each event exactly once, starting now, at --rev or at --at: PUT or DELETE, the
key and the value, on separate lines. If a command is given, it runs for each event
with the environment variables ETCD_WATCH_REVISION, ETCD_WATCH_EVENT_TYPE,
ETCD_WATCH_KEY and ETCD_WATCH_VALUE. The last three are quoted.

With --progress-notify it also prints its position at the start, and every second
in which that has advanced: a revision, or for a table a cursor. Resume from the
newest, because the position of a quiet key's last event may have been compacted.

With --at, it prints exactly the changes that tagma get lacks with the same time.

` + itemsHelp

func (a *app) watchCmd() *cobra.Command {
	var prefix, fromKey, prev, progress bool
	var from int64
	var cursor string
	var at timeFlag
	var run []string // for each change
	cmd := &cobra.Command{
		Use:   "watch KEY [END] [-- COMMAND [ARGUMENT…]]",
		Short: "Watch a key or a range of keys for changes",
		Long:  watchHelp,
		Example: `  tagma watch greeting
  tagma watch --prefix users/ --rev 42 --prev-kv
  tagma watch --table orders --prefix ann/ --at 10m --prev-kv
  tagma watch --prefix '' -w json
  tagma watch config -- ./reload.sh`,
		Args: func(cmd *cobra.Command, given []string) error {
			if n := cmd.ArgsLenAtDash(); n >= 0 {
				given, run = given[:n], given[n:]
			}
			return args(1, 2, "a key and an optional range end")(cmd, given)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			args = args[:len(args)-len(run)]
			keys, err := interval(args, prefix, fromKey)
			if err != nil {
				return err
			}
			if cursor != "" && (a.table == "" || from != 0) {
				return usage("see `tagma watch --help`", "--cursor needs --table, and excludes --rev")
			}
			if at.given() && (cursor != "" || from != 0) {
				return usage("omit one of them", "--at excludes --rev and --cursor")
			}
			o := client.TableWatchOptions{WatchOptions: client.WatchOptions{From: from, PrevKV: prev}, Cursor: cursor, Progress: progress}
			return a.withStore(cmd.Context(), func(c *client.Client, s store) error {
				items, err := a.itemFinder().find(cmd.Context(), s, &keys)
				if err != nil {
					return err
				}
				if at.given() {
					past, err := a.positionAt(cmd, s, keys, &at)
					if err != nil {
						return err
					}
					if o.Cursor = past.cursor; o.Cursor == "" {
						o.From, o.Since = past.moment.Revision+1, past.moment.Before
					}
				}
				return a.watch(cmd.Context(), c, s, keys, items, o, run)
			})
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	f := cmd.Flags()
	f.BoolVar(&prefix, "prefix", false, "all keys with KEY as their prefix")
	f.BoolVar(&fromKey, "from-key", false, "all keys greater than or equal to KEY")
	f.BoolVar(&prev, "prev-kv", false, "also print the previous key-value pair")
	f.Int64Var(&from, "rev", 0, "start at this `revision` (0: the next one)")
	f.StringVar(&cursor, "cursor", "", "with --table, resume after the event or get whose -w json output had this `cursor`")
	f.Var(&at, "at", "start at this `time`: RFC 3339, or an age such as 10m")
	f.BoolVar(&progress, "progress-notify", false, "also print the position from which to resume")
	return cmd
}

// watch prints events until it is interrupted, and runs a command for each if there is one.
// items is nil unless the keys are the rows of items.
func (a *app) watch(ctx context.Context, c *client.Client, s store, keys kv.Interval, items *dynamoitems.Selection, o client.TableWatchOptions, run []string) error {
	for r, err := range watchPaced(ctx, c, s, keys, o) {
		if err == nil && items != nil && len(r.Events) > 0 {
			if r.Events = itemEvents(items, r.Events); len(r.Events) == 0 && !o.Progress {
				continue
			}
		}
		if err == nil {
			err = a.events(ctx, c, r, run)
		}
		if err == nil || ctx.Err() != nil {
			continue
		}
		if t, ok := s.(*client.Table); ok {
			return explainTableWatchEnd(ctx, t, err)
		}
		return explainWatchEnd(ctx, c, keys, err)
	}
	return nil // Ctrl-C is how it ends
}

func watchPaced(ctx context.Context, c *client.Client, s store, keys kv.Interval, o client.TableWatchOptions) watchItems {
	watch := func(ctx context.Context) watchItems { return watchStore(ctx, c, s, keys, o) }
	if o.Progress {
		return paceProgress(ctx, watch)
	}
	return watch(ctx)
}

// explainWatchEnd also says where a compacted history begins, for those who search it for a change.
func explainWatchEnd(ctx context.Context, c *client.Client, keys kv.Interval, err error) error {
	if errors.Is(err, kv.CodeCompacted) {
		cause := "the next revision to watch has been compacted"
		first, _ := c.Execute(ctx, kv.Range{Interval: keys, Revision: 1, Limit: 1, KeysOnly: true, NoCount: true}) // a failure only shortens the text
		if first.Compacted > 0 {
			cause += fmt.Sprintf(", and the history begins at revision %d", first.Compacted)
		}
		return advice.Wrap(err, "read the keys again with get -w json, and add 1 to its revision for --rev", "%s", cause)
	}
	return err
}

// explainTableWatchEnd is explainWatchEnd for a table.
func explainTableWatchEnd(ctx context.Context, t *client.Table, err error) error {
	const next = "discard the keys, read them again with get -w json, and pass its new cursor to --cursor"
	if !errors.Is(err, kv.CodeCompacted) {
		return explainCursor(err, next)
	}
	cause, _ := advice.Split(err)
	if oldest, unknown := t.ControlPlane().OldestCursor(ctx); unknown == nil { // a failure only shortens the text
		cause += "; its history begins at cursor " + oldest
	}
	return advice.Wrap(err, next, "%s", cause)
}

// explainCursor words the advice for a stale cursor for the command line.
func explainCursor(err error, next string) error {
	if !errors.Is(err, client.ErrStaleCursor) {
		return err
	}
	cause, _ := advice.Split(err)
	return advice.Wrap(err, next, "%s", cause)
}

type jsonEvent struct {
	Type mvccpb.Event_EventType `json:"type,omitempty"`
	Prev *jsonKV                `json:"prev_kv,omitempty"`
	KV   jsonKV                 `json:"kv"`
}

type jsonEvents struct {
	Header *jsonHeader
	Events []jsonEvent
}

type jsonTableEvents struct {
	jsonEvents
	Shard  int
	Cursor string
}

// events prints the events of a revision, and runs a command for each, if there is one.
// Without events it prints the watch's position.
func (a *app) events(ctx context.Context, c *client.Client, r client.TableRevision, run []string) error {
	list := []jsonEvent{}
	var text bytes.Buffer
	p := printer{out: &text, terminal: isTerminal(a.out)}
	if len(r.Events) == 0 {
		fmt.Fprintln(&text, "progress notify:", cmp.Or(r.Cursor, strconv.FormatInt(r.Number, 10)))
	}
	for _, e := range r.Events {
		one := jsonEvent{KV: jsonPair(&e.KV)}
		if e.Deleted {
			one.Type = mvccpb.Event_DELETE
		}
		fmt.Fprintln(&text, one.Type)
		if e.Prev != nil {
			prev := jsonPair(e.Prev)
			one.Prev = &prev
			p.pair(e.Prev)
		}
		p.pair(&e.KV)
		list = append(list, one)
	}
	var err error
	if out := (jsonEvents{a.header(c, r.Number), list}); r.Cursor != "" && a.format == "json" {
		err = writeJSON(a.out, jsonTableEvents{out, r.Shard, r.Cursor})
	} else if a.format == "simple" || len(list) == 0 && a.format != "json" {
		_, err = text.WriteTo(a.out)
	} else {
		err = a.tell(&out, "")
	}
	for _, e := range list {
		if err == nil && len(run) > 0 {
			err = a.child(ctx, run, fmt.Sprintf("ETCD_WATCH_REVISION=%d", r.Number), fmt.Sprintf("ETCD_WATCH_EVENT_TYPE=%q", e.Type),
				fmt.Sprintf("ETCD_WATCH_KEY=%q", e.KV.Key), fmt.Sprintf("ETCD_WATCH_VALUE=%q", e.KV.Value))
		}
	}
	return err
}
