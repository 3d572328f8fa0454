package cluster

import (
	"maps"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
)

// reportID names one report of one group.
type reportID struct{ group, number uint64 }

// tombstoneBytes is what a deleted keyspace may keep beyond its usage.
const tombstoneBytes = 256

// noteTraffic records the loads that a correct node states in a frame.
func (t *truth) noteTraffic(f *wire.Frame) {
	if !carries(f, &control.Relay{}) || len(f.Body) > 16<<10 {
		return
	}
	p, err := control.Decode(f.Cluster, f)
	t.w.check(err)
	q, op := t.w.relayed(p)
	t.w.require(q != nil, "error: a correct node relays a malformed request")
	if x, ok := op.(*control.Witness); ok {
		for _, st := range x.Statements {
			if id := (reportID{p.Group, st.Number}); st.Topic == control.TopicTraffic {
				var traffic control.Traffic
				codec.MustDecode(st.Value, &traffic)
				t.stated[id] = append(t.stated[id], traffic.Total)
			}
		}
	}
}

// checkReports checks a group's new report against its rows and its correct members' statements,
// and in group 0 that each recorded report is one that its group has made [I18].
func (l *ledger) checkReports(n *node, before, s *group.State) {
	w, t := l.w, &l.w.truth
	if r := &s.Report; r.Number > before.Report.Number {
		stated, stored := t.stated[reportID{l.id, r.Number}], l.storedBytes(s)
		w.require(len(stated) > 0 && r.Total.Load >= slices.Min(stated) && r.Total.Load <= slices.Max(stated),
			"I18: group %d reports a load of %d, and its correct members have stated %v", l.id, r.Total.Load, stated)
		w.require(r.Total.Bytes <= stored && r.Total.Bytes >= stored-tombstoneBytes*int64(len(t.spaces)), "I18: group %d reports %d bytes, and stores %d", l.id, r.Total.Bytes, stored)
		t.shards.checkReported(l, r, slices.Max(stated))
		t.establish("report", l.id, codec.Encode(r))
		w.reach("report made", n, l.id)
	}
	if s.Recordings() > before.Recordings() {
		t.loads = group.ReadLoads(&group.Env{Control: l.own}, t.loads)
		for id := range t.dir.Head.NextGroup {
			if r := t.loads[id]; r != nil {
				w.require(t.facts[fact{"report", id, string(codec.Encode(r))}], "I18: group 0 has recorded a report that group %d never made", id)
			}
		}
		w.reach("report recorded", n, 0)
	}
}

// storedBytes returns the keys and values of the machine in the keyspaces that a group serves.
func (l *ledger) storedBytes(s *group.State) (sum int64) {
	for _, k := range l.w.truth.spaces {
		if _, served := s.Serves(k.name); served {
			sum += l.bytesOf(k)
		}
	}
	return sum
}

func (l *ledger) bytesOf(k *keyspace) (sum int64) {
	prefix := string(append(k.hash[:], partMachine))
	for _, key := range slices.Sorted(maps.Keys(l.rows[k])) {
		if strings.HasPrefix(key, prefix) {
			sum += int64(len(key) - keyHead + len(l.rows[k][key]))
		}
	}
	return sum
}

// room is multihost.Options.Room. A node with a limited disk is full when its groups have used that up.
func (n *node) room() (bytes int64, known bool) {
	if n.usedPercent != 0 {
		return directory.Scale(64<<20, 100-n.usedPercent, n.usedPercent), true
	}
	if n.disk == 0 {
		return 0, n.liar != nil && n.liar.behaviour == alwaysFull
	}
	bytes = n.disk - n.stored()
	if full := bytes <= 0; full != n.full {
		n.setFull(full)
	}
	if n.w.exactDisks {
		return n.exactRoom(bytes), true
	}
	// The node counts its log as used. Scaling the room keeps the levels meaningful for kilobytes.
	return directory.Scale(max(bytes, 0), 64<<20, max(n.disk-bytes, 1)), true
}

// logBytes is multihost.Options.LogBytes.
func (w *world) logBytes() int64 {
	if w.exactDisks {
		return 1
	}
	return 0
}

// dropReports keeps all reports from group 0.
func (w *world) dropReports() {
	w.net.drop = func(_, _ *node, f *wire.Frame) bool { return carries(f, &control.Report{}) }
}

// falseTraffic is a load that would make a group give its keyspaces away.
func (w *world) falseTraffic() []byte {
	return codec.Encode(&control.Traffic{Total: 1 << 40, Busiest: []control.KeyspaceLoad{{Position: directory.Position(w.truth.spaces[0].name), Load: 1 << 39}}})
}
