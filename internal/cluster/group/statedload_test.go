package group

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

func TestReportPlacesLoadAtItsKeyspace(t *testing.T) {
	h, position := founded(t, 1), directory.Position(nameIn(staying))
	h.e.Sizes, h.e.Names = oneKeyspace{}, noKeyspaces{}
	traffic := &control.Traffic{Total: 100, Busiest: []control.KeyspaceLoad{{Position: position, Load: 100}}}
	h.say(control.NewStatement(control.TopicTraffic, 0, 1, codec.Encode(traffic)), 4, 5, 6)
	pieces := h.Report.Pieces
	h.expect(len(pieces) == 1 && pieces[0].Lo == position && pieces[0].Load == 100, "the report is %+v", h.Report)
}

func TestMalformedAccountOfADiskChangesNothing(t *testing.T) {
	const node = 5
	full := codec.Encode(&directory.Disk{Level: directory.Full})
	for value, want := range map[string]directory.DiskLevel{string(full): directory.Full, string(full) + "x": directory.Roomy} {
		h := founded(t, 0)
		h.agree(control.NewStatement(control.TopicDisk, node, 1, []byte(value)))
		got := h.dir().Capacity(node).Disk.Level
		h.expect(got == want, "after %x the level is %v", value, got)
	}
}
