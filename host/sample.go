package host

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

// Bounds of the samples from which a driver infers which machine wrote a directory.
const (
	sampleSlots   = 256 // newest of each epoch in the log
	sampleResults = 4096
)

// SampleCalls yields the first operation of each request in the newest slots that
// a log has executed or prepared. It changes nothing.
func SampleCalls(o Options, rec Recovery, yield func(machine.Call)) error {
	_, logs, err := load(o, rec)
	if err != nil && !errors.Is(err, ErrRowsLost) {
		return err
	}
	var at pbft.Applied
	slot := func(x *pbft.Ordered) {
		at.Seq = x.Seq
		for _, q := range x.Requests {
			wanted := !bytes.Equal(q.Keyspace, pbft.ClusterKeyspace)
			q.Each(func(op []byte) {
				if wanted {
					yield(machine.Call{Keyspace: q.Keyspace, Principal: q.Client, Seq: uint64(x.Seq), Time: x.Time, Op: op})
				}
				wanted = false
			})
		}
	}
	for i, log := range logs {
		for at.Seq = max(log.Known(), sampleSlots) - sampleSlots; at.Seq < log.Known(); at.Seq++ {
			log.Repeat(at, slot)
			pbft.Rest(logs[i:i+1], at, o.Verifier, func(x *pbft.Ordered) bool { slot(x); return true })
		}
	}
	return nil
}

// SampleResults yields the machine's first result for requests whose replies the
// rows cache. Every keyspace that was ever used has at least one. A result is
// valid only during the call.
func SampleResults(rows machine.Rows, yield func(result []byte)) {
	cluster := sha256.Sum256(pbft.ClusterKeyspace)
	for from, left := []byte{spacePartition}, sampleResults; left > 0; left-- {
		var keyspace []byte // the prefix of its rows
		rows.Scan(from, []byte{spacePartition + 1}, func(key, _ []byte) bool {
			keyspace = slices.Clip(bytes.Clone(key[:1+sha256.Size]))
			return false
		})
		if keyspace == nil {
			return
		}
		from = append(keyspace, partMachine+1)
		if bytes.Equal(keyspace[1:], cluster[:]) {
			continue
		}
		rows.Scan(append(keyspace, partSessions, rowResult), append(keyspace, partSessions, rowResult+1), func(_, value []byte) bool {
			r := wire.NewReader(value)
			r.Raw(resultHead)
			if result := r.Bytes(pbft.MaxResult); r.Err() == nil {
				yield(result)
			}
			left--
			return left > 0
		})
	}
}
