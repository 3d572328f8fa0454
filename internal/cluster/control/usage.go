package control

import "github.com/tagma-db/tagma/internal/base/wire"

const (
	// MaxKeyspacesListed bounds the keyspaces of a KeyspacePage.
	MaxKeyspacesListed = 1024
	// UsageQuery, followed by a keyspace's name, asks one replica for a UsageReport. It is sent
	// as a read of the cluster keyspace.
	UsageQuery = "tagma space 1\x00"
	// QuotaQuery likewise asks for a directory.Quota that the keyspace has reached. It is refused if there is none.
	QuotaQuery = "tagma quota 1\x00"
	// PermanentQuery likewise asks whether the keyspace is permanent, which a confined key cannot read in the directory.
	PermanentQuery = "tagma permanent 1\x00"
	// IsPermanent and NotPermanent are its answers.
	IsPermanent, NotPermanent = "permanent", "not permanent"
	// DefragQuery likewise asks whether the keyspace's last defragmentation lacked disk space. Releases before v0.7 refuse it.
	DefragQuery = "tagma defrag 1\x00"
	// DefragNoSpace and DefragHadSpace are its answers.
	DefragNoSpace, DefragHadSpace = "no space", "had space"

	maxKeyspaceName = 255
	minKeyspace     = 32 + 4 + 8 + 2 // bytes of an encoded KeyspaceUsage
)

// KeyspaceUsage is the replicated account of one keyspace.
type KeyspaceUsage struct {
	Hash     wire.Digest
	Name     string // empty if it was not used since the upgrade to protocol version 2
	Bytes    int64  // keys and values of the machine's rows, history included
	Counted  bool   // false: older rows are still being counted, and Bytes is a lower bound
	Deleting bool
}

// KeyspacePage is part of a group's keyspaces. It may be empty although more follow.
type KeyspacePage struct {
	Keyspaces []KeyspaceUsage // ascending by hash
	More      bool
	Next      wire.Digest // with More, where the next page starts
}

// Encode returns the page's canonical encoding.
func (p KeyspacePage) Encode() []byte {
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

// DecodeKeyspacePage parses what KeyspacePage.Encode wrote.
func DecodeKeyspacePage(b []byte) (p KeyspacePage, err error) {
	r := wire.NewReader(b)
	for range r.Count(MaxKeyspacesListed, minKeyspace) {
		p.Keyspaces = append(p.Keyspaces, KeyspaceUsage{r.Digest(), string(r.Bytes(maxKeyspaceName)), r.I64(), r.Bool(), r.Bool()})
	}
	p.More, p.Next = r.Bool(), r.Digest()
	return p, r.Done()
}

// DefragCause says why a replica has not finished a defragmentation.
type DefragCause string

// The causes, as they appear in JSON.
const (
	DefragUnanswered DefragCause = "no answer"
	DefragBehind     DefragCause = "behind" // it has not executed the request, and misses it if it fetches a later state
	DefragRunning    DefragCause = "running"
	DefragStarved    DefragCause = "no space"
)

// UnfinishedDefrag is a replica that has not finished a defragmentation, by its own account.
type UnfinishedDefrag struct {
	Node    int         `json:"node"` // -1 if unknown
	Address string      `json:"address"`
	Cause   DefragCause `json:"cause"`
}

// UsageReport is what one replica claims about a keyspace and its own progress.
type UsageReport struct {
	Bytes         int64 // as in KeyspaceUsage
	DiskBytes     int64 // in the store's tables, deleted rows included
	QuotaBytes    int64 // 0: none
	Executed      int64 // the last executed slot
	View          int64
	Defragmenting bool
}

// Encode returns the report's canonical encoding.
func (p UsageReport) Encode() []byte {
	var w wire.Writer
	for _, n := range []int64{p.Bytes, p.DiskBytes, p.QuotaBytes, p.Executed, p.View} {
		w.I64(n)
	}
	w.Bool(p.Defragmenting)
	return w.B
}

// DecodeUsageReport parses what UsageReport.Encode wrote.
func DecodeUsageReport(b []byte) (UsageReport, error) {
	r := wire.NewReader(b)
	p := UsageReport{r.I64(), r.I64(), r.I64(), r.I64(), r.I64(), r.Bool()}
	return p, r.Done()
}
