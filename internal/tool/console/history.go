package console

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/tagma-db/tagma/kv"
)

type history struct {
	Key       shown     `json:"key"`
	Versions  []version `json:"versions"`               // newest first
	Older     int64     `json:"older,string,omitempty"` // revision at which the next page starts
	Compacted bool      `json:"compacted"`              // older versions may be gone

	// As in a client.KeyHistory. They are 0 before protocol version 9.
	CompleteFrom int64 `json:"complete_from,string,omitempty"`
	Restored     int64 `json:"restored,string,omitempty"`
}

type version struct {
	Version  int64   `json:"version"` // 0 for a delete
	Revision int64   `json:"revision,string"`
	Lease    string  `json:"lease,omitempty"`
	Value    shown   `json:"value"` // of an item, only its size
	Item     *item   `json:"item,omitempty"`
	Writer   *writer `json:"writer,omitempty"`
}

// writer is a kv.Writer, prepared for display.
type writer struct {
	Client    string `json:"client"` // empty if it is unknown
	Name      string `json:"name"`   // of the client; empty if the viewer cannot know it
	User      string `json:"user"`
	Delegated bool   `json:"delegated"`
	Cause     string `json:"cause"`
	Time      string `json:"time"` // in RFC 3339
}

// history lists a key's versions from "revision", or else from the reader's time, backwards.
func (c *connection) history(r *http.Request) (history, error) {
	x, err := c.reader(r)
	if err != nil {
		return history{}, err
	}
	at, err := strconv.ParseInt("0"+r.FormValue("revision"), 10, 64)
	if err != nil {
		return history{}, badRequest("the revision must be a positive number")
	}
	if at == 0 {
		if at, err = x.revision(r.Context()); err != nil {
			return history{}, err
		}
	}
	result, err := x.holder.Execute(r.Context(), kv.Versions{Key: x.key, Revision: at})
	reply, _ := result.Reply.(kv.VersionsReply)
	switch {
	case errors.Is(err, kv.CodeMalformed): // the group is not upgraded yet
		return x.walkVersions(r.Context(), at)
	case errors.Is(err, kv.CodeCompacted):
		return history{Key: x.showKey(), Versions: []version{}, Compacted: true}, nil
	case err != nil:
		return history{}, err
	}
	return x.showHistory(reply, c.writerNames(r)), nil
}

// writerNames returns none for a user who has logged in, and while the directory cannot be read.
func (c *connection) writerNames(r *http.Request) map[kv.WriterKey]string {
	if viewerOf(r, c.options).Login {
		return nil
	}
	if _, err := c.view(); err != nil {
		return nil
	}
	return c.admin.WriterNames()
}

func (x *reader) showHistory(reply kv.VersionsReply, names map[kv.WriterKey]string) history {
	h := history{Key: x.showKey(), Versions: []version{}, CompleteFrom: reply.CompleteFrom, Restored: reply.Generation}
	for i, e := range reply.Events {
		if i >= versionsPerPage && e.KV.Mod < reply.Events[i-1].KV.Mod {
			break
		}
		v := version{Revision: e.KV.Mod}
		if !e.Deleted {
			v = x.showVersion(e.KV)
		}
		v.Writer = showWriter(e.Writer, names)
		h.Versions = append(h.Versions, v)
	}
	if len(h.Versions) < len(reply.Events) || reply.Next != (kv.Position{}) {
		h.Older = h.Versions[len(h.Versions)-1].Revision - 1
	}
	h.Compacted = h.Older == 0 && h.CompleteFrom > 1
	return h
}

func showWriter(w *kv.Writer, names map[kv.WriterKey]string) *writer {
	if w == nil {
		return nil
	}
	out := &writer{User: showName(w.User), Delegated: w.Delegated, Cause: w.Cause.String(), Time: time.Unix(w.Second, 0).UTC().Format(time.RFC3339)}
	if w.Client != (kv.WriterKey{}) {
		out.Client, out.Name = w.Client.String(), showName(names[w.Client])
	}
	return out
}

// walkVersions reads one put after another, back to the key's creation. It is for groups before protocol version 9.
func (x *reader) walkVersions(ctx context.Context, at int64) (history, error) {
	h := history{Key: x.showKey(), Versions: []version{}}
	for range versionsPerPage {
		reply, _, err := x.holder.Range(ctx, kv.Range{Interval: kv.Interval{Key: x.key}, Revision: at})
		h.Compacted = errors.Is(err, kv.CodeCompacted)
		if h.Compacted {
			return h, nil
		} else if len(reply.KVs) == 0 {
			return h, err
		}
		pair := reply.KVs[0]
		h.Versions, at = append(h.Versions, x.showVersion(pair)), pair.Mod-1
		if pair.Version == 1 {
			return h, nil
		}
	}
	h.Older = at
	return h, nil
}

func (x *reader) showVersion(pair kv.KV) version {
	v := version{Version: pair.Version, Revision: pair.Mod, Value: shown{Bytes: len(pair.Value)}}
	if pair.Lease != 0 {
		v.Lease = strconv.FormatInt(pair.Lease, 16)
	}
	if x.items != nil {
		v.Item = showItem(x.items, pair, itemInFull)
	}
	if v.Item == nil {
		v.Value = show(pair.Value)
	}
	return v
}

// showKey shows the key of an item in DynamoDB JSON. A deleted item has nothing else to show.
func (x *reader) showKey() shown {
	if x.items != nil {
		if name := x.items.NameOfRow(x.key); name != nil {
			return show(name)
		}
	}
	return show(x.key)
}
