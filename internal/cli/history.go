package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/dynamoitems"
	"github.com/tagma-db/tagma/kv"
)

const historyHelp = `History lists the retained puts and deletes of one key, newest first. Each has its
revision, its time, the client key and the user that made it, and its value. The last
lines say from which revision the list is complete, and name the last restore, or
recovery that may have lost writes.

In a DynamoDB table, give an item's whole key in DynamoDB JSON, as in
'{"id":{"S":"ann"}}'. If the table has no sort key, the value ann is enough.

With --receipt, it also saves a proof of the list, which tagma receipt verify checks
offline. That needs the right to proofs. A receipt also reveals neighbouring keys and
the hashes of their values.`

// historyCommand is one run of tagma history.
type historyCommand struct {
	a       *app
	limit   int
	receipt string

	names writerNames
	items *dynamoitems.Selection // nil unless the key is that of an item
	count int                    // of the versions so far
	shown []jsonVersion          // those versions, for -w json
}

func newHistoryCmd(a *app) *cobra.Command {
	h := &historyCommand{a: a, shown: []jsonVersion{}}
	cmd := &cobra.Command{
		Use:   "history KEY",
		Short: "List the versions of a key, and who wrote them",
		Long:  historyHelp,
		Example: `  tagma history greeting
  tagma history ann/cart --table orders --limit 5 -w json
  tagma history '{"id":{"S":"o1"}}' --keyspace dynamodb --table orders
  tagma history greeting --receipt greeting.json`,
		Args: args(1, 1, "a key"),
		RunE: func(cmd *cobra.Command, given []string) error {
			if err := h.check(cmd, given[0]); err != nil {
				return err
			}
			ctx := cmd.Context()
			return a.withStore(ctx, func(c *client.Client, s store) error { return blameInterruption(ctx, h.run(ctx, c, s, given[0])) })
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	cmd.Flags().IntVar(&h.limit, "limit", 0, "list only this `number` of the newest versions (default: all)")
	cmd.Flags().StringVar(&h.receipt, "receipt", "", "save the whole list and its proof in this new `file`")
	return cmd
}

func (h *historyCommand) check(cmd *cobra.Command, key string) error {
	switch {
	case key == "":
		return usage("name a key", "the key is empty")
	case h.limit < 0:
		return usage("give a positive number, or omit it for all versions", "--limit %d is negative", h.limit)
	case !cmd.Flags().Changed("receipt"):
		return nil
	case h.limit > 0:
		return usage("omit one of them", "a receipt has the whole history, so --receipt excludes --limit")
	}
	return checkNewReceipt(h.receipt)
}

func (h *historyCommand) run(ctx context.Context, c *client.Client, s store, text string) error {
	key, err := h.storedKey(ctx, s, text)
	if err != nil {
		return err
	}
	holder, err := leaseHolder(s, key)
	if err != nil {
		return err
	}
	page, err := holder.KeyHistory(ctx, key, "")
	if err == nil && h.receipt != "" { // that read makes the client wait for a checkpoint with every acknowledged write
		page, err = h.prove(ctx, holder, key)
	}
	if err != nil {
		return err
	}
	if len(page.Versions) > 0 {
		h.readNames(ctx)
	}
	for {
		more := page.Cursor != ""
		if left := h.limit - h.count; h.limit > 0 && len(page.Versions) > left {
			page.Versions, more = page.Versions[:left], true
		}
		if err := h.add(page.Versions); err != nil {
			return err
		}
		if !more || h.count == h.limit {
			return h.finish(c, &page, more)
		}
		if page, err = holder.KeyHistory(ctx, key, page.Cursor); err != nil {
			return err
		}
	}
}

// storedKey returns the key itself or, in a DynamoDB table, the row of its item.
func (h *historyCommand) storedKey(ctx context.Context, s store, text string) ([]byte, error) {
	finder := h.a.itemFinder()
	finder.patience = 0 // a guess could list no version of an item that has some
	table, err := finder.schemaOf(ctx, s)
	if table == nil {
		return []byte(text), err
	}
	if h.items, err = dynamoitems.SelectOne(table, text); err != nil {
		next := "give a key such as '" + dynamoitems.ExampleKey(table) + "'; for stored rows, add --raw" //quoted: it is a form to fill in
		return nil, usage(next, "the key names no single item of this DynamoDB table: %v", err)
	}
	return h.items.Rows.Key, nil
}

// receiptPatience lets a lagging replica reach the checkpoint that a receipt waits for.
const receiptPatience = 3 * time.Second

func (h *historyCommand) prove(ctx context.Context, holder *client.Client, key []byte) (client.KeyHistory, error) {
	whole, v, err := holder.KeyHistoryVerified(ctx, key, client.VerifyOptions{Receipt: true, AwaitCheckpoint: receiptPatience})
	if err != nil {
		return whole, err
	}
	outcome.Watch(ctx, h.receipt)
	return whole, files.WriteFile(h.receipt, v.Receipt, 0o600)
}

// readNames is best effort, because the directory's group may be down while that of the key is not.
func (h *historyCommand) readNames(ctx context.Context) {
	err := h.a.withConn("", func(conn *admin.Conn) error {
		_, err := conn.Directory(ctx)
		if err == nil {
			h.names = conn.WriterNames()
		}
		return err
	})
	if err != nil {
		h.a.notice("client keys are shown without their names: %s", oneLine(err.Error()))
	}
}

func (h *historyCommand) add(versions []kv.Event) error {
	if h.items != nil {
		versions = itemEvents(h.items, versions)
	}
	h.count += len(versions)
	if h.a.format != "json" {
		_, err := io.WriteString(h.a.out, h.names.versionLines(versions))
		return err
	}
	for _, e := range versions {
		pair := jsonPair(&e.KV)
		pair.Key = nil
		h.shown = append(h.shown, jsonVersion{pair, e.Deleted, h.names.json(e.Writer)})
	}
	return nil
}

// finish follows the last page. more says that the limit has left out versions.
func (h *historyCommand) finish(c *client.Client, last *client.KeyHistory, more bool) error {
	if h.a.format == "json" {
		out := jsonHistory{Header: &jsonHeader{h.a.printer(c.Config().Cluster).cluster, last.Revision}, Key: last.Key, Versions: h.shown, More: more,
			CompleteFrom: last.CompleteFrom, Restored: last.Restored}
		if h.items != nil {
			out.Key = h.items.Show(kv.KV{Key: last.Key}).Key
		}
		return writeJSON(h.a.out, out)
	}
	text := historyBounds(last, h.count)
	if more {
		text = fmt.Sprintf("versions: the newest %d at revision %d; --limit leaves out older ones\n%s", h.count, last.Revision, restoreLine(last))
	}
	_, err := io.WriteString(h.a.out, text)
	return err
}

type jsonHistory struct {
	Header       *jsonHeader   `json:"header"`
	Key          []byte        `json:"key"`
	Versions     []jsonVersion `json:"versions"`
	More         bool          `json:"more,omitempty"`
	CompleteFrom int64         `json:"complete_from_revision"`
	Restored     int64         `json:"restored_at_revision,omitempty"`
}

type jsonVersion struct {
	jsonKV
	Deleted bool        `json:"deleted,omitempty"`
	Writer  *jsonWriter `json:"writer"` // null if it is unknown
}
