package group

import (
	"crypto/sha256"
	"encoding/binary"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

type noKeyspaces struct{}

func (noKeyspaces) KeyspaceAfter(wire.Digest) (wire.Digest, int64, bool) {
	return wire.Digest{}, 0, false
}

func (noKeyspaces) Shard(wire.Digest) (directory.Shard, bool) { return directory.Shard{}, false }

func (noKeyspaces) Identify(wire.Digest) ([]byte, bool) { return nil, false }

func (h *harness) stateLoad(load int64, by ...int) {
	h.e.Sizes, h.e.Names = noKeyspaces{}, noKeyspaces{}
	h.say(control.NewStatement(control.TopicTraffic, 0, 1, codec.Encode(&control.Traffic{Total: load})), by...)
}

func TestReportNeedsTheLoadsOfAQuorum(t *testing.T) {
	for name, x := range map[string]struct {
		third func(*harness) // after node 4 has stated 100, and node 5 has stated 200
		want  int64          // 0: no report
	}{
		"nobody":                    {func(*harness) {}, 0},
		"a member in between":       {func(h *harness) { h.stateLoad(150, 6) }, 150},
		"a member that overstates":  {func(h *harness) { h.stateLoad(1<<40, 6) }, 200},
		"a member that understates": {func(h *harness) { h.stateLoad(0, 6) }, 100},
		"the same member":           {func(h *harness) { h.stateLoad(1<<40, 5, 5) }, 0},
		"others than members":       {func(h *harness) { h.stateLoad(150, 0, clientID, operatorID) }, 0},
		"a member in a later epoch": {func(h *harness) { h.e.Epoch.Config.Epoch++; h.stateLoad(150, 6) }, 0},
		"a member much later":       {func(h *harness) { h.wait(opinionFor + 1); h.stateLoad(150, 6) }, 0},
		"a member after a restart":  {func(h *harness) { h.State = Load(h.e, h.genesis); h.stateLoad(150, 6) }, 150},
	} {
		h := founded(t, 1)
		h.stateLoad(100, 4)
		h.stateLoad(200, 5)
		x.third(h)
		h.expect(h.Report.Total.Load == x.want && (h.Report.Number == 0) == (x.want == 0), "I18: %s: %+v, want a load of %d", name, h.Report, x.want)
	}
}

func TestReportsEndWithTheirClusterAndNeedProtocol3(t *testing.T) {
	h := founded(t, 1)
	h.stateLoad(100, 4, 5, 6)
	restored := h.reborn(otherCluster)
	restored.runSlot(func() {})
	h.expect(h.Report.Number == 1 && Load(restored.e, h.genesis).Report.Number == 0, "a restored group has kept its report")

	old := foundedAt(t, 1, protocol.V2)
	old.stateLoad(100, 4, 5, 6)
	_, stored := old.e.Control.Get([]byte{rowSurvey})
	old.expect(!stored && old.Report.Number == 0, "protocol 2 takes statements on load")
}

// oneKeyspace is a group's only keyspace, with so many bytes.
type oneKeyspace struct {
	noKeyspaces
	bytes int64
}

func (k oneKeyspace) KeyspaceAfter(after wire.Digest) (wire.Digest, int64, bool) {
	return sha256.Sum256(nameIn(staying)), k.bytes, after == wire.Digest{}
}

func TestReportTellsTheDriftOfItsBytes(t *testing.T) {
	h := founded(t, 1)
	for _, x := range []struct {
		bytes int64
		task  uint64
		drift int64
	}{{1000, 0, 0}, {1600, 0, 600}, {1500, 0, 100}, {1500, 0, 0}, {700, 1, 0}} {
		h.e.Sizes, h.Status.Task = oneKeyspace{bytes: x.bytes}, x.task
		h.say(control.NewStatement(control.TopicTraffic, 0, h.Report.Number+1, codec.Encode(&control.Traffic{})), 4, 5, 6)
		got := Load(h.e, h.genesis).Report
		h.expect(got.Total.Bytes == x.bytes && got.Drift == x.drift, "%+v: the report is %+v", x, got)
	}
}

// longScan has keyspaces for three steps of a scan, of which one holds 1,000 bytes.
type longScan struct {
	noKeyspaces
	holder uint16
}

func (k longScan) KeyspaceAfter(after wire.Digest) (hash wire.Digest, bytes int64, found bool) {
	hash, number := sha256.Sum256(nameIn(staying)), binary.BigEndian.Uint16(after[30:])+1
	binary.BigEndian.PutUint16(hash[30:], number)
	if number == k.holder {
		bytes = 1000
	}
	return hash, bytes, number < 3*scanKeyspaces
}

func TestReportCountsAShardOnceIfItSplitsDuringTheScan(t *testing.T) {
	for shard, child := range map[uint16]uint16{1: 2 * scanKeyspaces, 2 * scanKeyspaces: 1} {
		h := foundedAt(t, 1, protocol.Newest)
		h.e.Sizes = longScan{holder: shard}
		h.say(control.NewStatement(control.TopicTraffic, 0, 1, codec.Encode(&control.Traffic{})), 4, 5, 6)
		h.e.Sizes = longScan{holder: child}
		h.runSlot(h.Switched)
		h.State = Load(h.e, h.genesis)
		h.runSlot(func() {})
		h.runSlot(func() {})
		h.expect(h.Report.Total.Bytes == 1000, "keyspace %d has split into %d: the report is %+v", shard, child, h.Report)
	}
}
