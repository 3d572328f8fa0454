package gateway

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// textPart is the bytes of a key or value that are encoded at once: a multiple of 3, for base64.
const textPart = 3 << 10

// v1Writer writes the JSON of a response in small parts, because escapes can make it six
// times as long as its values. It writes nothing after an error, which flush returns.
type v1Writer struct {
	to      io.Writer
	pending []byte // at most smallAnswer bytes between calls
	err     error
}

func (w *v1Writer) flush() error {
	if w.err == nil && len(w.pending) > 0 {
		_, w.err = w.to.Write(w.pending)
	}
	w.pending = w.pending[:0]
	return w.err
}

func (w *v1Writer) printf(format string, args ...any) {
	w.pending = fmt.Appendf(w.pending, format, args...)
	w.flushIfFull()
}

func (w *v1Writer) flushIfFull() {
	if len(w.pending) > smallAnswer {
		_ = w.flush() // the last flush returns the error
	}
}

// separate comes before the entry of a list that has an index.
func (w *v1Writer) separate(index int) {
	if index > 0 {
		w.pending = append(w.pending, ',')
	}
}

// text writes a further field of an object: "key", or "key64" if the value is not UTF-8.
func (w *v1Writer) text(name string, value []byte) {
	binary := !utf8.Valid(value)
	if binary {
		name += "64"
	}
	w.printf(`,"%s":"`, name)
	for n := 0; len(value) > 0 && w.err == nil; value = value[n:] {
		n = min(len(value), textPart)
		if binary {
			w.pending = base64.StdEncoding.AppendEncode(w.pending, value[:n])
		} else {
			for n < len(value) && !utf8.RuneStart(value[n]) {
				n--
			}
			quoted, _ := json.Marshal(string(value[:n])) // a string never fails
			w.pending = append(w.pending, quoted[1:len(quoted)-1]...)
		}
		w.flushIfFull()
	}
	w.pending = append(w.pending, '"')
}

func (w *v1Writer) pair(p *kv.KV, keysOnly bool) {
	w.printf(`{"create":%d`, p.Create)
	w.text("key", p.Key)
	if p.Lease != 0 {
		w.printf(`,"lease":"%x"`, p.Lease)
	}
	w.printf(`,"mod":%d`, p.Mod)
	if !keysOnly {
		w.text("value", p.Value)
	}
	w.printf(`,"version":%d}`, p.Version)
}

func (w *v1Writer) page(page client.TablePage, op kv.Range) {
	if op.NoCount {
		w.printf(`{"count":null`)
	} else {
		w.printf(`{"count":%d`, page.Count)
	}
	if page.More {
		w.text("next", page.Next)
	}
	if page.Cursor != "" {
		w.text("cursor", []byte(page.Cursor))
	}
	w.printf(`,"pairs":[`)
	for i := range page.KVs {
		w.separate(i)
		w.pair(&page.KVs[i], op.KeysOnly)
	}
	w.printf(`],"revision":%d}`+"\n", page.Revision)
}

func (w *v1Writer) event(e *kv.Event) {
	if !e.Deleted {
		w.pair(&e.KV, false)
		return
	}
	w.printf(`{"deleted":true`)
	w.text("key", e.KV.Key)
	w.printf(`,"mod":%d}`, e.KV.Mod)
}

// failure writes the error of one operation of a batch.
func (w *v1Writer) failure(status int, e v1Error) {
	fields, _ := json.Marshal(struct { // strings and a number never fail
		v1Error
		Status int `json:"status"`
	}{e, status})
	w.printf("%s", fields)
}

// result writes that of one operation of a transaction.
func (w *v1Writer) result(r kv.Reply) {
	switch r := r.(type) {
	case kv.RangeReply:
		if len(r.KVs) > 0 {
			w.pair(&r.KVs[0], false)
		} else if r.More { // it exists, but did not fit into the answer
			w.printf(`{"cut":true}`)
		} else {
			w.printf("null")
		}
	case kv.DeleteReply:
		w.printf(`{"deleted":%d}`, r.Deleted)
	default:
		w.printf("{}")
	}
}
