package space

import "github.com/tagma-db/tagma/wire"

const (
	// MaxPage bounds the keyspaces of a Page.
	MaxPage = 1024
	// Query, followed by a keyspace's name, asks one replica for a Report. It is sent
	// as a read of the cluster keyspace.
	Query = "tagma space 1\x00"

	maxName     = 255
	minKeyspace = 32 + 4 + 8 + 2 // bytes of an encoded Keyspace
)

// Keyspace is the replicated account of one keyspace.
type Keyspace struct {
	Hash     wire.Digest
	Name     string // empty if it was not used since the upgrade to protocol version 2
	Bytes    int64  // keys and values of the machine's rows, history included
	Counted  bool   // false: older rows are still being counted, and Bytes is a lower bound
	Deleting bool
}

// Page is part of a group's keyspaces. It may be empty although more follow.
type Page struct {
	Keyspaces []Keyspace // ascending by hash
	More      bool
	Next      wire.Digest // with More, where the next page starts
}

// Encode returns the page's canonical encoding.
func (p Page) Encode() []byte {
	var w wire.Writer
	w.U16(uint16(len(p.Keyspaces)))
	for _, k := range p.Keyspaces {
		w.Raw(k.Hash[:])
		w.Bytes([]byte(k.Name))
		w.I64(k.Bytes)
		w.Bool(k.Counted)
		w.Bool(k.Deleting)
	}
	w.Bool(p.More)
	w.Raw(p.Next[:])
	return w.B
}

// DecodePage parses what Page.Encode wrote.
func DecodePage(b []byte) (p Page, err error) {
	r := wire.NewReader(b)
	for range r.Count(MaxPage, minKeyspace) {
		p.Keyspaces = append(p.Keyspaces, Keyspace{r.Digest(), string(r.Bytes(maxName)), r.I64(), r.Bool(), r.Bool()})
	}
	p.More, p.Next = r.Bool(), r.Digest()
	return p, r.Done()
}

// Report is what one replica claims about a keyspace and its own progress.
type Report struct {
	Bytes         int64 // as in Keyspace
	DiskBytes     int64 // in the store's tables, deleted rows included
	QuotaBytes    int64 // 0: none
	Executed      int64 // the last executed slot
	View          int64
	Defragmenting bool
}

// Encode returns the report's canonical encoding.
func (p Report) Encode() []byte {
	var w wire.Writer
	for _, n := range []int64{p.Bytes, p.DiskBytes, p.QuotaBytes, p.Executed, p.View} {
		w.I64(n)
	}
	w.Bool(p.Defragmenting)
	return w.B
}

// DecodeReport parses what Report.Encode wrote.
func DecodeReport(b []byte) (Report, error) {
	r := wire.NewReader(b)
	p := Report{r.I64(), r.I64(), r.I64(), r.I64(), r.I64(), r.Bool()}
	return p, r.Done()
}
