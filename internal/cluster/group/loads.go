package group

import (
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// counter is a row of one number.
type counter uint64

func (n *counter) Code(c *codec.Coder) { codec.Numbers(c, n) }

func groupKey(row byte, id uint64) []byte { return binary.BigEndian.AppendUint64([]byte{row}, id) }

// Recorded returns the number of the last report that group 0 has recorded of a group, or 0.
func Recorded(e *Env, id uint64) uint64 {
	var number counter
	if raw, ok := e.Control.Get(groupKey(rowRecorded, id)); ok {
		codec.MustDecode(raw, &number)
	}
	return uint64(number)
}

// Recordings rises whenever group 0 records a report.
func (s *State) Recordings() uint64 { return uint64(s.recordings) }

// ReadLoads returns the reports that group 0 has recorded. It reads only those that known lacks.
func ReadLoads(e *Env, known directory.Loads) directory.Loads {
	loads := directory.Loads{}
	var missing []uint64
	e.Control.Scan(groupKey(rowRecorded, 0), []byte{rowRecorded + 1}, func(key, number []byte) bool {
		if id := binary.BigEndian.Uint64(key[1:]); known[id] != nil && known[id].Number == binary.BigEndian.Uint64(number) {
			loads[id] = known[id]
		} else {
			missing = append(missing, id)
		}
		return true
	})
	for _, id := range missing {
		if raw, ok := e.Control.Get(groupKey(rowLoads, id)); ok {
			loads[id] = new(directory.LoadReport)
			codec.MustDecode(raw, loads[id])
		}
	}
	return loads
}

// recordReport stores a report outside the directory, whose version therefore stays.
func (s *State) recordReport(e *Env, st *control.Statement) {
	number := counter(st.Number)
	s.recordings++
	e.Control.Set(groupKey(rowLoads, st.ID), st.Value)
	e.Control.Set(groupKey(rowRecorded, st.ID), codec.Encode(&number))
	e.Control.Set([]byte{rowRecorded}, codec.Encode(&s.recordings))
}

// dropReports deletes the reports of the groups that a plan has retired.
func (s *State) dropReports(e *Env, d *directory.Directory, p directory.Plan) {
	for _, a := range p {
		if x, ok := a.(*directory.RetireGroup); ok && s.recordings > 0 && d.Group(x.Group) == nil {
			e.Control.Delete(groupKey(rowLoads, x.Group))
			e.Control.Delete(groupKey(rowRecorded, x.Group))
		}
	}
}

// diskOpen is State.open for a node's account of its disk.
func (s *State) diskOpen(e *Env, d *directory.Directory, st *control.Statement) bool {
	var disk directory.Disk
	n := d.Node(int(min(st.ID, directory.MaxNodes)))
	if n == nil || codec.Decode(st.Value, &disk) != nil {
		return false
	}
	row, changed := d.Capacity(n.ID).After(disk, n, &s.Policy.Settings, s.now(e))
	return changed && st.Number == row.Changes
}

// setVerdict changes the policy as a quiet command does.
func (s *State) setVerdict(e *Env, d *directory.Directory, st *control.Statement) {
	d.SetVerdict(st.Number, st.Value)
	if s.needsConfirmations(e, &control.Submit{Quiet: true}) {
		d.RequireConfirmations()
	}
}
