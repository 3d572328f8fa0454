package host

import (
	"bytes"
	"errors"

	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/machine"
)

// Bounds of the samples from which a driver infers which machine wrote a directory.
const (
	sampleSlots   = 256 // newest of each epoch in the log
	sampleResults = 4096
)

// SampleCalls yields the first operation of each request in the newest slots that
// a log has executed or prepared. It changes nothing.
func SampleCalls(o Options, rec Recovery, yield func(machine.Call)) error {
	disk, err := load(o, rec, (*pbft.Restore).Record)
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
	for i, log := range disk.logs {
		for at.Seq = max(log.Known(), sampleSlots) - sampleSlots; at.Seq < log.Known(); at.Seq++ {
			log.Repeat(at, slot)
			pbft.Rest(disk.logs[i:i+1], at, o.Verifier, func(x *pbft.Ordered) bool { slot(x); return true })
		}
	}
	return nil
}

// SampleResults yields the machine's first result for requests whose replies the
// rows cache. Every keyspace that was ever used has at least one. A result is
// valid only during the call.
func SampleResults(rows machine.Rows, yield func(result []byte)) {
	exec.SampleResults(rows, sampleResults, yield)
}
