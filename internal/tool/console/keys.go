package console

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"net/http"
	"strconv"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

const (
	keysPerPage     = 50
	versionsPerPage = 10
	maxShownBytes   = 64 << 10
)

// keyID encodes a key, which may be any bytes, for a URL.
var keyID = base64.RawURLEncoding

// shown is bytes prepared for display.
type shown struct {
	Text    string `json:"text"`
	Bytes   int    `json:"bytes"`
	Escaped bool   `json:"escaped"` // Text is a Go string literal
	Cut     bool   `json:"cut"`
}

// show escapes what is not UTF-8, and characters that would hide or reorder text.
func show(b []byte) shown { return showUpTo(b, maxShownBytes) }

func showUpTo(b []byte, limit int) shown {
	s := shown{Bytes: len(b), Cut: len(b) > limit}
	if end := limit; s.Cut {
		for end > limit-utf8.UTFMax && !utf8.RuneStart(b[end]) {
			end--
		}
		b = b[:end]
	}
	hidden := func(r rune) bool {
		return unicode.In(r, unicode.Cc, unicode.Bidi_Control) && r != '\n' && r != '\r' && r != '\t'
	}
	if s.Text, s.Escaped = string(b), !utf8.Valid(b) || bytes.ContainsFunc(b, hidden); s.Escaped {
		s.Text = strconv.Quote(s.Text)
	}
	return s
}

// requireKeyValue must succeed before an operation of the store is sent.
func (c *connection) requireKeyValue() error {
	if c.keyValue.Load() {
		return nil
	}
	switch a, err := c.activity(nil); {
	case err != nil:
		return err
	case len(a.Vitals) == 0:
		return errors.New("no node answers, or all run a release without console support; see `tagma doctor`")
	case a.Vitals.CustomMachine():
		return badRequest("this cluster runs a custom state machine, which has no keys or users")
	}
	c.keyValue.Store(true)
	return nil
}

type keyPage struct {
	Revision int64    `json:"revision,string"`     // 0 for a table
	At       string   `json:"at,omitempty"`        // the time at which the keys were read, in RFC 3339
	MaySplit bool     `json:"may_split,omitempty"` // at that time, a transaction across shards can appear in part
	Keys     []keyRow `json:"keys"`
	Next     string   `json:"next"`              // ID of the key at which the next page starts
	Limited  bool     `json:"limited,omitempty"` // the user may read only a part of the range

	// Only a DynamoDB table has these.
	ItemKey []string `json:"item_key,omitempty"` // the names of the partition key and the sort key
	Skipped int      `json:"skipped,omitempty"`  // rows that are no items
}

type keyRow struct {
	ID       string `json:"id"`
	Key      shown  `json:"key"`
	Revision int64  `json:"revision,string"`
	Item     *item  `json:"item,omitempty"`
}

// keys lists the keys with a prefix, from "key" on. In a DynamoDB table it lists items, and the prefix is a whole partition key.
func (c *connection) keys(r *http.Request) (keyPage, error) {
	x, err := c.reader(r)
	if err != nil {
		return keyPage{}, err
	}
	op := kv.Range{Interval: kv.Interval{Key: []byte{0}, End: []byte{0}}, Limit: keysPerPage, KeysOnly: x.items == nil, NoCount: true}
	if prefix := r.FormValue("prefix"); x.items != nil {
		if op.Interval, err = itemRows(x.items, prefix, r.FormValue("sort")); err != nil {
			return keyPage{}, err
		}
	} else if prefix != "" {
		op.Interval = kv.Prefix([]byte(prefix))
	}
	if len(op.End) > 0 && bytes.Compare(x.key, op.Key) > 0 {
		op.Key = x.key
	}
	reply, revision, err := x.page(r.Context(), op)
	user := viewerOf(r, c.options).User
	limited := user != "" && errors.Is(err, kv.CodeDenied)
	if limited {
		reply, revision, err = x.readablePage(r.Context(), user, op)
	}
	if err != nil {
		return keyPage{}, err
	}
	page := x.showPage(reply, revision)
	page.Limited = limited
	return page, nil
}

func (x *reader) showPage(reply kv.RangeReply, revision int64) keyPage {
	if len(reply.Next) == 0 {
		reply.Next = reply.Rest
	}
	page := keyPage{Revision: revision, Keys: []keyRow{}, Next: keyID.EncodeToString(reply.Next)}
	if !x.at.IsZero() {
		page.At, page.MaySplit = x.at.UTC().Format(time.RFC3339), x.maySplit
	}
	if x.items != nil {
		for _, name := range keyNames(x.items) {
			page.ItemKey = append(page.ItemKey, showName(name))
		}
	}
	for _, pair := range reply.KVs {
		row := keyRow{ID: keyID.EncodeToString(pair.Key), Key: show(pair.Key), Revision: pair.Mod}
		if x.items != nil {
			if row.Item = showItem(x.items, pair, itemPreview); row.Item == nil {
				page.Skipped++
				continue
			}
		}
		page.Keys = append(page.Keys, row)
	}
	return page
}

type receipt struct {
	Group    uint64 `json:"group"`
	Revision int64  `json:"revision,string"`
	Exists   bool   `json:"exists"`
	File     string `json:"file"`
}

// receiptTime allows for the checkpoint that must cover a recent write.
const receiptTime = 45 * time.Second

// receipt proves a key's value at a checkpoint that is not older than what the console has shown.
func (c *connection) receipt(r *http.Request) (receipt, error) {
	x, err := c.reader(r)
	if err != nil {
		return receipt{}, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), receiptTime)
	defer cancel()
	_, exists, v, err := x.holder.GetVerified(ctx, x.key, client.VerifyOptions{Receipt: true, AwaitCheckpoint: 3 * time.Second})
	return receipt{v.Group, v.Revision, exists, string(v.Receipt)}, err
}
