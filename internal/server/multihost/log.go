package multihost

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host"
)

// Records of the shared log have their group after the first byte. Only a host's flush
// mark has not: it means group 0, and other groups wrap it.
const (
	recordFlushed = 0
	recordLeft    = 0xfb
	recordJoined  = 0xfc
	recordWrapped = 0xfd
	recordHead    = 1 + 8
)

func newRecord(kind byte, group uint64, body []byte) []byte {
	return append(binary.BigEndian.AppendUint64([]byte{kind}, group), body...)
}

func wrap(group uint64, record []byte) []byte {
	if group != 0 && record[0] == recordFlushed {
		return newRecord(recordWrapped, group, record)
	}
	return record
}

// groupOf returns the group of a record that has at least recordHead bytes.
func groupOf(record []byte) uint64 {
	if record[0] == recordFlushed {
		return 0
	}
	return binary.BigEndian.Uint64(record[1:])
}

// groupLog is the shared log as one host sees it.
type groupLog struct {
	host.Log
	group uint64
}

func (l groupLog) Append(record []byte) uint64 { return l.Log.Append(wrap(l.group, record)) }

// Joined is the record that precedes a node's first vote in a group. It is all that a
// restart needs to know of the group, whatever has become of the node's directory.
type Joined struct {
	Origin    directory.Origin
	Closings  directory.Closings // up to the epoch that the node joined
	Successor uint64             // not 0: the group is condemned, and the node must never vote in it again
}

// Code implements codec.Value.
func (j *Joined) Code(c *codec.Coder) {
	j.Origin.Code(c)
	j.Closings.Code(c)
	codec.Numbers(c, &j.Successor)
}

func (j *Joined) record(group uint64) []byte { return newRecord(recordJoined, group, codec.Encode(j)) }

func leftRecord(group, floor uint64) []byte {
	return newRecord(recordLeft, group, binary.BigEndian.AppendUint64(nil, floor))
}

// History is what the log says about one group.
type History struct {
	Floor   uint64   // the key has left the epochs below this, and must never vote in them again [I16]
	Joined  *Joined  // since then; nil if it has not, or if the log is from before such records
	Records [][]byte // of its host since then, oldest first
}

// Replay is a host.Recovery's Records.
func (h History) Replay(yield func(record []byte) error) error {
	for _, record := range h.Records {
		if err := yield(record); err != nil {
			return err
		}
	}
	return nil
}

// ReadLog sorts a log by group. It keeps the records, so they must not be reused.
func ReadLog(records func(yield func(record []byte) error) error) (map[uint64]History, error) {
	all := map[uint64]History{}
	return all, records(func(record []byte) (err error) {
		if len(record) < recordHead {
			return wire.ErrMalformed
		}
		group, body := groupOf(record), record[recordHead:]
		h := all[group]
		switch record[0] {
		case recordLeft:
			r := wire.NewReader(body)
			h = History{Floor: r.U64()}
			err = r.Done()
		case recordJoined:
			h.Joined = &Joined{}
			err = codec.Decode(body, h.Joined)
		case recordWrapped:
			h.Records = append(h.Records, body)
		default:
			h.Records = append(h.Records, record)
		}
		all[group] = h
		return err
	})
}

// Reader replays the log, including what is not synced yet.
type Reader func(yield func(record []byte) error) error

// readBack reads the records of some replicas, and retains no others. Those of a replica
// that has stopped cannot change any more, so they stay in memory from then on. If the log cannot
// be read, that replica settles for the shorter history that its host left, so a retry can succeed.
func readBack(current Reader, replicas []*Replica) (map[uint64]History, error) {
	log, err := ReadLog(func(yield func(record []byte) error) error {
		return current(func(record []byte) error {
			if len(record) >= recordHead && !slices.ContainsFunc(replicas, func(r *Replica) bool { return r.Group == groupOf(record) }) {
				return nil
			}
			return yield(bytes.Clone(record))
		})
	})
	for _, r := range replicas {
		if r.onlyInLog && err == nil {
			r.history, r.onlyInLog = log[r.Group], false
		} else if r.history.Records != nil {
			r.onlyInLog = false
		}
	}
	return log, err
}

// FencedRecords returns the records of a group that Options.Fenced has been told of.
func (n *Node) FencedRecords(group uint64, current Reader) (records [][]byte, err error) {
	r := n.replicas[slices.IndexFunc(n.replicas, func(r *Replica) bool { return r.Group == group })]
	if r.onlyInLog {
		_, err = readBack(current, []*Replica{r})
	}
	return r.history.Records, err
}

// Carry returns the records that replace the whole log, or nil if no host can drop any.
// Once a host has carried its records it counts them as written, so the driver must
// write the result at once and call Carried.
//
// A host that cannot carry does not hold up the others: its records are copied from current.
// If that fails, no host has carried anything and the node can go on. A later Carry needs no
// log once that host has caught up.
func (n *Node) Carry(current Reader) (records [][]byte, err error) {
	var stalled []*Replica
	for _, r := range n.replicas {
		r.carried = r.Host != nil && r.Host.PrepareCarry(r.flushed)
		if r.onlyInLog || r.Host != nil && !r.carried {
			stalled = append(stalled, r)
		}
	}
	var old map[uint64]History
	if len(stalled) > 0 {
		if len(stalled) == len(n.replicas) {
			return nil, nil
		}
		if old, err = readBack(current, stalled); err != nil {
			return nil, err
		}
	}
	records = [][]byte{}
	for _, group := range slices.Sorted(maps.Keys(n.floors)) {
		records = append(records, leftRecord(group, n.floors[group]))
	}
	for _, r := range n.replicas {
		own := r.history.Records
		if r.carried {
			own = r.Host.Carry(r.flushed)
		} else if r.Host != nil {
			own = old[r.Group].Records
		}
		records = append(records, r.joined.record(r.Group))
		for _, record := range own {
			records = append(records, wrap(r.Group, record))
		}
	}
	return records, nil
}

// Carried says that the records of Carry are durable, the last at position.
func (n *Node) Carried(position uint64) {
	for _, r := range n.replicas {
		if r.carried {
			r.Host.Carried(position)
		}
	}
	n.Synced(position)
}

// appendOwn appends a record of the node's and asks for a sync.
func (n *Node) appendOwn(record []byte) (position uint64) {
	n.needSync = true
	return n.o.Log.Append(record)
}

// NeedsSync reports whether something waits for the log, and forgets it.
func (n *Node) NeedsSync() bool {
	need := n.needSync
	n.needSync = false
	for r := range n.Replicas {
		need = r.Host.NeedsSync() || need
	}
	return need
}

// Synced says that the log is durable up to a position.
func (n *Node) Synced(position uint64) {
	n.synced = max(n.synced, position)
	for _, r := range n.replicas {
		if r.Host != nil {
			r.Host.Synced(position)
		} else if !r.recovering() {
			n.clock.soon()
		}
	}
	if len(n.unused) > 0 {
		n.clock.soon()
	}
}
