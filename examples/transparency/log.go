package transparency

import (
	"golang.org/x/mod/sumdb/tlog"

	"github.com/tagma-db/tagma/service"
)

// MaxRecordBytes is the size of the largest record.
const MaxRecordBytes = 4096

// Errors of the log's methods.
const (
	ErrRecordSize = service.Error("a record must have 1 to 4,096 bytes")
	ErrOutOfRange = service.Error("the log has no such record or tree")
)

// Record is one entry of the log.
type Record struct {
	Index int64  `json:"index"`
	Text  string `json:"text"`
}

// ProofRequest asks how something relates to the tree of the first Size records.
type ProofRequest struct {
	Size int64 `json:"size"`
	Of   int64 `json:"of"` // the index of a record, or the size of an earlier tree
}

// What clients can call and follow.
var (
	// Append adds a record unless the log has it already, and returns its index.
	Append = service.NewMethod[string, int64]("append")
	// Head returns the size and the root hash of the current tree.
	Head = service.NewQuery[struct{}, tlog.Tree]("head")
	// Get returns the record at an index.
	Get = service.NewQuery[int64, string]("get")
	// ProveRecord returns the proof that tlog.CheckRecord takes.
	ProveRecord = service.NewQuery[ProofRequest, tlog.RecordProof]("prove-record")
	// ProveTree returns the proof that tlog.CheckTree takes.
	ProveTree = service.NewQuery[ProofRequest, tlog.TreeProof]("prove-tree")
	// Records has an event for each new record, for monitors.
	Records = service.NewTopic[Record]("records")
)

var (
	size    = service.NewCounter("size")
	texts   = service.NewMap[int64, string]("texts")
	indexes = service.NewMap[tlog.Hash, int64]("indexes") // by the record's hash
	hashes  = service.NewMap[int64, tlog.Hash]("hashes")  // by tlog.StoredHashIndex
)

// New returns the log. It is public, so every client key may follow it, and get a receipt for its head.
func New() *service.Service {
	s := service.New("transparency")
	Append.Handle(s, appendRecord)
	Head.Handle(s, head)
	Head.AllowProofs(s, service.Anyone)
	Get.Handle(s, get)
	ProveRecord.Handle(s, proveRecord)
	ProveTree.Handle(s, proveTree)
	Records.Allow(s, service.Anyone)
	return s
}

func appendRecord(tx *service.Tx, text string) (int64, error) {
	if text == "" || len(text) > MaxRecordBytes {
		return 0, ErrRecordSize
	}
	hash := tlog.RecordHash([]byte(text))
	if index, known := indexes.Get(tx, hash); known {
		return index, nil
	}
	index := size.Add(tx, 1) - 1
	completed, err := tlog.StoredHashesForRecordHash(index, hash, storedHashes(tx))
	if err != nil {
		return 0, err
	}
	for i, h := range completed {
		hashes.Set(tx, tlog.StoredHashIndex(0, index)+int64(i), h)
	}
	texts.Set(tx, index, text)
	indexes.Set(tx, hash, index)
	Records.Emit(tx, Record{index, text})
	return index, nil
}

func head(v service.View, _ struct{}) (tlog.Tree, error) {
	n := size.Get(v)
	root, err := tlog.TreeHash(n, storedHashes(v))
	return tlog.Tree{N: n, Hash: root}, err
}

func get(v service.View, index int64) (string, error) {
	if text, ok := texts.Get(v, index); ok {
		return text, nil
	}
	return "", ErrOutOfRange
}

func proveRecord(v service.View, r ProofRequest) (tlog.RecordProof, error) {
	if r.Of < 0 || r.Of >= r.Size || r.Size > size.Get(v) {
		return nil, ErrOutOfRange
	}
	return tlog.ProveRecord(r.Size, r.Of, storedHashes(v))
}

func proveTree(v service.View, r ProofRequest) (tlog.TreeProof, error) {
	if r.Of < 1 || r.Of > r.Size || r.Size > size.Get(v) {
		return nil, ErrOutOfRange
	}
	return tlog.ProveTree(r.Size, r.Of, storedHashes(v))
}

// storedHashes lets tlog read the tree. It asks only for hashes below the sizes that the handlers have checked.
func storedHashes(v service.View) tlog.HashReaderFunc {
	return func(positions []int64) ([]tlog.Hash, error) {
		list := make([]tlog.Hash, len(positions))
		for i, position := range positions {
			list[i], _ = hashes.Get(v, position)
		}
		return list, nil
	}
}
