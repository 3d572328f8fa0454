package client

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/tagma-db/tagma/kv"
)

const (
	receiptFormat      = "tagma receipt 1"
	tableReceiptFormat = "tagma table receipt 1"
)

// receiptEnvelope is the part of a receipt file that a verifier parses. The rest restates
// the proof for readers, and is only compared.
type receiptEnvelope struct {
	Format  string `json:"format"`
	Cluster string `json:"cluster"`
	Proof   []byte `json:"proof,omitempty"`
}

type receiptFile struct {
	receiptEnvelope
	Table     *receiptTable   `json:"table,omitempty"`
	Keyspace  receiptBytes    `json:"keyspace"`
	Revision  int64           `json:"revision"`
	Time      time.Time       `json:"time"`
	Group     uint64          `json:"group"`
	Epoch     uint64          `json:"epoch"`
	Range     *receiptRange   `json:"range,omitempty"`
	KVs       []receiptKV     `json:"kvs,omitempty"`
	Count     int64           `json:"count,omitempty"`
	More      bool            `json:"more,omitempty"`
	History   *receiptHistory `json:"history,omitempty"`
	Operation receiptBytes    `json:"operation,omitempty"`
	Result    receiptBytes    `json:"result,omitempty"`
	Proof     []byte          `json:"proof,omitempty"` // hides the envelope's, to come last
}

// receiptTable has no time, so that tools which rewrite times need no exception for it.
type receiptTable struct {
	Keyspace receiptBytes `json:"keyspace"`
	Name     receiptBytes `json:"name"`
	ID       string       `json:"id"`
	Shard    string       `json:"shard"`
}

type receiptRange struct {
	Key        receiptBytes `json:"key"`
	End        receiptBytes `json:"range_end,omitempty"`
	Revision   int64        `json:"revision,omitempty"`
	Limit      int64        `json:"limit,omitempty"`
	SortBy     kv.Target    `json:"sort_target,omitempty"`
	Descending bool         `json:"descending,omitempty"`
	KeysOnly   bool         `json:"keys_only,omitempty"`
	CountOnly  bool         `json:"count_only,omitempty"`
	MinMod     int64        `json:"min_mod_revision,omitempty"`
	MaxMod     int64        `json:"max_mod_revision,omitempty"`
	MinCreate  int64        `json:"min_create_revision,omitempty"`
	MaxCreate  int64        `json:"max_create_revision,omitempty"`
}

type receiptKV struct {
	Key     receiptBytes   `json:"key"`
	Value   receiptBytes   `json:"value,omitempty"`
	Create  int64          `json:"create_revision"`
	Mod     int64          `json:"mod_revision"`
	Version int64          `json:"version"`
	Lease   int64          `json:"lease,omitempty,string"`
	Writer  *receiptAuthor `json:"writer,omitempty"`
}

// receiptAuthor is a kv.Writer. Its time is a number, so that tools which rewrite times leave it alone.
type receiptAuthor struct {
	Client    string       `json:"client,omitempty"`
	User      receiptBytes `json:"user,omitempty"`
	Delegated bool         `json:"delegated,omitempty"`
	Cause     string       `json:"cause"`
	Second    int64        `json:"unix_time"`
}

func receiptAuthorOf(w *kv.Writer) *receiptAuthor {
	if w == nil {
		return nil
	}
	a := &receiptAuthor{User: receiptBytes(w.User), Delegated: w.Delegated, Cause: w.Cause.String(), Second: w.Second}
	if w.Client != (kv.WriterKey{}) {
		a.Client = w.Client.String()
	}
	return a
}

type receiptHistory struct {
	Key          receiptBytes     `json:"key"`
	CompleteFrom int64            `json:"complete_from_revision"`
	Restored     int64            `json:"restored_at_revision,omitempty"`
	Versions     []receiptVersion `json:"versions,omitempty"`
}

type receiptVersion struct {
	Mod     int64          `json:"mod_revision"`
	Deleted bool           `json:"deleted,omitempty"`
	Value   receiptBytes   `json:"value,omitempty"`
	Create  int64          `json:"create_revision,omitempty"`
	Version int64          `json:"version,omitempty"`
	Lease   int64          `json:"lease,omitempty,string"`
	Writer  *receiptAuthor `json:"writer,omitempty"`
}

func receiptHistoryOf(h *KeyHistory) *receiptHistory {
	if h == nil {
		return nil
	}
	stated := &receiptHistory{Key: h.Key, CompleteFrom: h.CompleteFrom, Restored: h.Restored}
	for _, e := range h.Versions {
		p := e.KV
		stated.Versions = append(stated.Versions, receiptVersion{p.Mod, e.Deleted, p.Value, p.Create, p.Version, p.Lease, receiptAuthorOf(e.Writer)})
	}
	return stated
}

// receiptBytes is a JSON string if it is UTF-8, and otherwise {"base64": "..."}.
type receiptBytes []byte

func (b receiptBytes) MarshalJSON() ([]byte, error) {
	if utf8.Valid(b) {
		return json.Marshal(string(b))
	}
	return json.Marshal(map[string][]byte{"base64": b})
}

// MarshalJSON returns the receipt's file without its proof.
func (r *Receipt) MarshalJSON() ([]byte, error) { return r.document(nil) }

func (r *Receipt) document(proof []byte) ([]byte, error) {
	f := receiptFile{receiptEnvelope: receiptEnvelope{Format: receiptFormat, Cluster: r.Cluster}, Keyspace: receiptBytes(r.Keyspace), Revision: r.Revision,
		Time: r.Time, Group: r.Group, Epoch: r.Epoch, Count: r.Reply.Count, More: r.Reply.More, Operation: r.Call.Op, Result: r.Result, Proof: proof}
	if t := r.Table; t != nil {
		f.Format, f.Table = tableReceiptFormat, &receiptTable{receiptBytes(t.Keyspace), receiptBytes(t.Name), t.ID, t.Shard}
	}
	if op := r.Range; op != nil {
		f.Range = &receiptRange{op.Key, op.End, op.Revision, op.Limit, op.SortBy, op.Descending, op.KeysOnly, op.CountOnly, op.MinMod, op.MaxMod, op.MinCreate, op.MaxCreate}
	}
	for i, p := range r.Reply.KVs {
		f.KVs = append(f.KVs, receiptKV{p.Key, p.Value, p.Create, p.Mod, p.Version, p.Lease, nil})
		if i < len(r.Writers) {
			f.KVs[i].Writer = receiptAuthorOf(r.Writers[i])
		}
	}
	f.History = receiptHistoryOf(r.History)
	text, err := json.MarshalIndent(f, "", "  ")
	return append(text, '\n'), err
}

// sameDocument compares two JSON objects up to layout and the order of fields. Counting
// tokens catches a repeated field, of which another parser might take the false copy.
func sameDocument(stated, proven []byte) error {
	var fields [2]map[string]any
	if countTokens(stated) > countTokens(proven) {
		return errors.New("it states more than its proof shows")
	}
	for i, text := range [][]byte{stated, proven} {
		if err := numberDecoder(text).Decode(&fields[i]); err != nil {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(fields[1])) {
		same := reflect.DeepEqual(fields[0][name], fields[1][name])
		if !same && (name != "time" || !sameInstant(fmt.Sprint(fields[0][name]), fmt.Sprint(fields[1][name]))) {
			return fmt.Errorf("its field %q differs from what its proof shows", name)
		}
	}
	return nil
}

// sameInstant compares RFC 3339 times, which JSON tools rewrite in their own zone.
func sameInstant(stated, proven string) bool {
	a, err := time.Parse(time.RFC3339, strings.Replace(stated, " ", "T", 1))
	b, _ := time.Parse(time.RFC3339, proven)
	return err == nil && a.Equal(b)
}

func numberDecoder(text []byte) *json.Decoder {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	return d
}

func countTokens(text []byte) (count int) {
	for d := numberDecoder(text); ; count++ {
		if _, err := d.Token(); err != nil {
			return count
		}
	}
}
