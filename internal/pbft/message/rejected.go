package message

import "github.com/tagma-db/tagma/internal/base/wire"

// Definite statuses of a single operation within a Done request, from protocol version 2
// on. No Reply has them.
const (
	OverQuota ReplyStatus = 0x80 + iota // the keyspace has reached its quota
	TooLarge                            // the operation exceeds the cluster's size limit
)

// rejected plus such a status stands for the length of a result.
const rejected = 1<<32 - 1<<8

// EncodeRejected appends that an operation was not executed. With OverQuota or TooLarge
// that is its outcome; with any other status the client sends it again.
func EncodeRejected(w *wire.Writer, why ReplyStatus) {
	if why == OverQuota || why == TooLarge {
		w.U32(rejected + uint32(why))
	} else {
		EncodeLeftOut(w)
	}
}

// DecodeOutcomes is DecodeResults that also tells which operations were rejected, by index.
func DecodeOutcomes(result []byte, count int) (results [][]byte, rejections map[int]ReplyStatus, err error) {
	if count < 0 || count > MaxOperations {
		return nil, nil, wire.ErrMalformed
	}
	r := wire.NewReader(result)
	results = make([][]byte, count)
	for i := range results {
		switch n := r.U32(); {
		case n <= MaxResult:
			results[i] = append([]byte{}, r.Raw(int(n))...)
		case n == rejected+uint32(OverQuota), n == rejected+uint32(TooLarge):
			if rejections == nil {
				rejections = map[int]ReplyStatus{}
			}
			rejections[i] = ReplyStatus(n - rejected)
		case n != leftOut:
			r.Fail()
		}
	}
	return results, rejections, r.Done()
}
