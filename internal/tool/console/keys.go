package console

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/pbft"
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
func show(b []byte) shown {
	s := shown{Bytes: len(b), Cut: len(b) > maxShownBytes}
	if end := maxShownBytes; s.Cut {
		for end > maxShownBytes-utf8.UTFMax && !utf8.RuneStart(b[end]) {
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

const errNoData = forbidden("the keys of operators and nodes cannot read data; to browse keys, start the console with a client directory")

// reader returns the client of a request's keyspace, and its parameter "key".
func (c *connection) reader(r *http.Request) (*client.Client, []byte, error) {
	name, v := r.FormValue("keyspace"), viewerOf(r, c.options)
	key, err := keyID.DecodeString(r.FormValue("key"))
	switch {
	case c.client == nil:
		return nil, nil, errNoData
	case err != nil:
		return nil, nil, badRequest("the key in this URL is damaged; choose it from the list again")
	case len(name) > pbft.MaxKeyspace || name == string(pbft.ClusterKeyspace):
		return nil, nil, badRequest("that is not a valid keyspace name")
	case v.Login && name != "" && name != v.Keyspace: // elsewhere the same name is another user
		return nil, nil, forbidden(fmt.Sprintf("users belong to a keyspace, so this login opens only %q", v.Keyspace))
	}
	return c.client.Keyspace(cmp.Or(name, v.Keyspace)).AsLogin(v.User, v.salt), key, c.requireKeyValue()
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
	Revision int64    `json:"revision,string"`
	Keys     []keyRow `json:"keys"`
	Next     string   `json:"next"` // ID of the key at which the next page starts
}

type keyRow struct {
	ID       string `json:"id"`
	Key      shown  `json:"key"`
	Revision int64  `json:"revision,string"`
}

// keys lists the keys with a prefix, from "key" on.
func (c *connection) keys(r *http.Request) (keyPage, error) {
	reader, from, err := c.reader(r)
	if err != nil {
		return keyPage{}, err
	}
	op := kv.Range{Interval: kv.Interval{Key: []byte{0}, End: []byte{0}}, Limit: keysPerPage, KeysOnly: true, Part: true, NoCount: true}
	if prefix := r.FormValue("prefix"); prefix != "" {
		op.Interval = kv.Prefix([]byte(prefix))
	}
	if bytes.Compare(from, op.Key) > 0 {
		op.Key = from
	}
	reply, revision, err := reader.Range(r.Context(), op)
	if len(reply.Next) == 0 {
		reply.Next = reply.Rest
	}
	page := keyPage{revision, []keyRow{}, keyID.EncodeToString(reply.Next)}
	for _, x := range reply.KVs {
		page.Keys = append(page.Keys, keyRow{keyID.EncodeToString(x.Key), show(x.Key), x.Mod})
	}
	return page, err
}

type history struct {
	Key       shown     `json:"key"`
	Versions  []version `json:"versions"`               // newest first
	Older     int64     `json:"older,string,omitempty"` // revision at which the next page starts
	Compacted bool      `json:"compacted"`              // older versions are gone
}

type version struct {
	Version  int64  `json:"version"`
	Revision int64  `json:"revision,string"`
	Lease    string `json:"lease,omitempty"`
	Value    shown  `json:"value"`
}

// history walks from "revision", or from the present, back to the key's creation.
func (c *connection) history(r *http.Request) (h history, _ error) {
	reader, key, err := c.reader(r)
	if err != nil {
		return h, err
	}
	at, err := strconv.ParseInt("0"+r.FormValue("revision"), 10, 64)
	if err != nil {
		return h, badRequest("the revision must be a positive number")
	}
	h = history{Key: show(key), Versions: []version{}}
	for range versionsPerPage {
		reply, _, err := reader.Range(r.Context(), kv.Range{Interval: kv.Interval{Key: key}, Revision: at})
		if h.Compacted = errors.Is(err, kv.CodeCompacted); h.Compacted {
			return h, nil
		} else if len(reply.KVs) == 0 {
			return h, err
		}
		x := reply.KVs[0]
		v := version{Version: x.Version, Revision: x.Mod, Value: show(x.Value)}
		if x.Lease != 0 {
			v.Lease = strconv.FormatInt(x.Lease, 16)
		}
		if h.Versions, at = append(h.Versions, v), x.Mod-1; x.Version == 1 {
			return h, nil
		}
	}
	h.Older = at
	return h, nil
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
	reader, key, err := c.reader(r)
	if err != nil {
		return receipt{}, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), receiptTime)
	defer cancel()
	_, exists, v, err := reader.GetVerified(ctx, key, client.VerifyOptions{Receipt: true, AwaitCheckpoint: 3 * time.Second})
	return receipt{v.Group, v.Revision, exists, string(v.Receipt)}, err
}
