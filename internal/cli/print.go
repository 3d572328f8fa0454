package cli

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"reflect"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/kv"
)

// printer writes answers the way etcdctl does.
type printer struct {
	out       io.Writer
	format    string // simple, json, table or fields
	cluster   uint64 // first bytes of the cluster's identity
	valueOnly bool
	countOnly bool
	hex       bool
	terminal  bool // escape control characters in keys and values; a pipe gets the exact bytes
}

func (a *app) printer(cluster wire.Digest) *printer {
	return &printer{out: a.out, format: a.format, cluster: binary.BigEndian.Uint64(cluster[:]), terminal: isTerminal(a.out)}
}

// The shapes of etcdctl's answers: with -w json by their tags, byte strings in base64 and
// zero values left out; with -w fields by the names of their fields, in this order.
type jsonHeader struct {
	ClusterID uint64 `json:"cluster_id,omitempty"`
	Revision  int64  `json:"revision,omitempty"`
}

type jsonKV struct {
	Key            []byte `json:"key,omitempty"`
	CreateRevision int64  `json:"create_revision,omitempty"`
	ModRevision    int64  `json:"mod_revision,omitempty"`
	Version        int64  `json:"version,omitempty"`
	Value          []byte `json:"value,omitempty"`
	Lease          int64  `json:"lease,omitempty"`
}

// jsonDone is the answer of what has only been done.
type jsonDone struct {
	Header *jsonHeader `json:"header,omitempty"`
}

type jsonPut struct {
	Header *jsonHeader `json:"header,omitempty"`
	Prev   *jsonKV     `json:"prev_kv,omitempty"`
}

type jsonRange struct {
	Header *jsonHeader `json:"header,omitempty"`
	KVs    []jsonKV    `json:"kvs,omitempty"`
	More   bool        `json:"more,omitempty"`
	Count  int64       `json:"count,omitempty"`
}

type jsonDelete struct {
	Header  *jsonHeader `json:"header,omitempty"`
	Deleted int64       `json:"deleted,omitempty"`
	Prev    []jsonKV    `json:"prev_kvs,omitempty"`
}

type jsonResponse struct {
	Response struct {
		Range  *jsonRange  `json:"response_range,omitempty"`
		Put    *jsonPut    `json:"response_put,omitempty"`
		Delete *jsonDelete `json:"response_delete_range,omitempty"`
	}
}

type jsonTxn struct {
	Header    *jsonHeader    `json:"header,omitempty"`
	Succeeded bool           `json:"succeeded,omitempty"`
	Responses []jsonResponse `json:"responses,omitempty"`
}

func jsonPair(p *kv.KV) jsonKV {
	return jsonKV{p.Key, p.Create, p.Mod, p.Version, p.Value, p.Lease}
}

func jsonPairs(pairs []kv.KV) (out []jsonKV) {
	for i := range pairs {
		out = append(out, jsonPair(&pairs[i]))
	}
	return out
}

// answer prints the reply to one operation.
func (p *printer) answer(reply kv.Reply, revision int64) error {
	buffered, out := *p, bufio.NewWriter(p.out) // which keeps the first error
	buffered.out = out
	return cmp.Or(buffered.write(reply, revision), out.Flush())
}

func (p *printer) write(reply kv.Reply, revision int64) error {
	switch p.format {
	case "json":
		return writeJSON(p.out, shape(reply, &jsonHeader{p.cluster, revision}))
	case "fields":
		writeFields(p.out, "", "", reflect.ValueOf(shape(reply, &jsonHeader{p.cluster, revision})))
	case "table":
		return p.table(reply)
	default:
		p.simple(reply)
	}
	return nil
}

func shape(reply kv.Reply, header *jsonHeader) any {
	switch r := reply.(type) {
	case kv.PutReply:
		out := &jsonPut{Header: header}
		if r.Prev != nil {
			prev := jsonPair(r.Prev)
			out.Prev = &prev
		}
		return out
	case kv.RangeReply:
		return &jsonRange{header, jsonPairs(r.KVs), r.More, r.Count}
	case kv.DeleteReply:
		return &jsonDelete{header, r.Deleted, jsonPairs(r.Prev)}
	case kv.TxnReply:
		out := &jsonTxn{Header: header, Succeeded: r.Succeeded, Responses: make([]jsonResponse, len(r.Replies))}
		for i, inner := range r.Replies {
			to := &out.Responses[i].Response
			switch one := shape(inner, &jsonHeader{Revision: header.Revision}).(type) {
			case *jsonRange:
				to.Range = one
			case *jsonPut:
				to.Put = one
			case *jsonDelete:
				to.Delete = one
			}
		}
		return out
	}
	return &jsonDone{header}
}

// writeFields prints the name and value of each field in a shape, a line each.
func writeFields(w io.Writer, prefix, name string, v reflect.Value) {
	kind := v.Kind()
	if kind == reflect.Slice {
		kind = v.Type().Elem().Kind()
	}
	switch list := v.Kind() == reflect.Slice; {
	case kind == reflect.Pointer:
		if !v.IsNil() {
			writeFields(w, prefix, name, v.Elem())
		}
	case list && kind != reflect.Uint8 && kind != reflect.String:
		for i := range v.Len() {
			writeFields(w, prefix, name, v.Index(i))
		}
	case kind == reflect.Struct:
		if name == "Prev" {
			prefix = name
		}
		for i := range v.NumField() {
			writeFields(w, prefix, v.Type().Field(i).Name, v.Field(i))
		}
	case kind == reflect.Uint8 || kind == reflect.String: // text, or a list of names
		fmt.Fprintf(w, "\"%s%s\" : %s\n", prefix, name, strings.Trim(fmt.Sprintf("%q", v), "[]"))
	default:
		fmt.Fprintf(w, "\"%s%s\" : %v\n", prefix, name, v)
	}
}

func (p *printer) simple(reply kv.Reply) {
	switch r := reply.(type) {
	case kv.PutReply:
		fmt.Fprintln(p.out, "OK")
		if r.Prev != nil {
			p.pair(r.Prev)
		}
	case kv.RangeReply:
		if p.countOnly {
			fmt.Fprintln(p.out, r.Count)
		}
		p.pairs(r.KVs)
	case kv.DeleteReply:
		fmt.Fprintln(p.out, r.Deleted)
		p.pairs(r.Prev)
	case kv.TxnReply:
		if r.Succeeded {
			fmt.Fprintln(p.out, "SUCCESS")
		} else {
			fmt.Fprintln(p.out, "FAILURE")
		}
		for _, inner := range r.Replies {
			fmt.Fprintln(p.out)
			p.simple(inner)
		}
	default:
		fmt.Fprintln(p.out, "OK")
	}
}

func (p *printer) pairs(pairs []kv.KV) {
	for i := range pairs {
		p.pair(&pairs[i])
	}
}

func (p *printer) pair(pair *kv.KV) {
	if !p.valueOnly {
		p.bytes(pair.Key)
	}
	p.bytes(pair.Value)
}

func (p *printer) bytes(text []byte) {
	if p.hex {
		for _, b := range text {
			fmt.Fprintf(p.out, `\x%02x`, b)
		}
		text = nil
	} else if p.terminal {
		text = []byte(escapeControls(string(text)))
	}
	fmt.Fprintf(p.out, "%s\n", text)
}

func (p *printer) table(reply kv.Reply) error {
	w := tabwriter.NewWriter(p.out, 0, 0, 2, ' ', 0)
	p.rows(w, reply)
	return w.Flush()
}

func (p *printer) rows(w io.Writer, reply kv.Reply) {
	pairs := func(pairs []kv.KV) {
		if len(pairs) == 0 {
			return
		}
		fmt.Fprintln(w, "KEY\tVALUE\tCREATED\tMODIFIED\tVERSION")
		for _, kv := range pairs {
			fmt.Fprintf(w, "%q\t%q\t%d\t%d\t%d\n", kv.Key, kv.Value, kv.Create, kv.Mod, kv.Version)
		}
	}
	switch r := reply.(type) {
	case kv.PutReply:
		fmt.Fprintln(w, "OK")
		if r.Prev != nil {
			pairs([]kv.KV{*r.Prev})
		}
	case kv.RangeReply:
		pairs(r.KVs)
		fmt.Fprintf(w, "%d keys, more: %v\n", r.Count, r.More)
	case kv.DeleteReply:
		fmt.Fprintf(w, "%d deleted\n", r.Deleted)
		pairs(r.Prev)
	case kv.TxnReply:
		fmt.Fprintf(w, "succeeded: %v\n", r.Succeeded)
		for _, inner := range r.Replies {
			p.rows(w, inner)
		}
	default:
		fmt.Fprintln(w, "OK")
	}
}

// printLine prints text for people, which may contain stored or remote text.
func printLine(w io.Writer, format string, args ...any) error {
	_, err := io.WriteString(w, escapeControls(fmt.Sprintf(format+"\n", args...)))
	return err
}

// numbers are replicas in words.
func numbers(ids []int) string {
	if len(ids) == 0 {
		return "none"
	}
	text := make([]string, len(ids))
	for i, id := range ids {
		text[i] = strconv.Itoa(id)
	}
	return strings.Join(text, ",")
}
