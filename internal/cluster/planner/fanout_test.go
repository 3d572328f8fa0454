package planner

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

func TestGroupZeroRelaysOnlyWhatIsCheapAndFits(t *testing.T) {
	const most = minFanOut * relayBytes
	for _, x := range []struct {
		name          string
		shares, bytes int64
		disks         [4]int64 // bytes, of the target's members; 0: unknown
		want          bool
	}{
		{"at both limits", minFanOut, most, [4]int64{}, true},
		{"too few shares", minFanOut - 1, 1, [4]int64{}, false},
		{"too many bytes", minFanOut, most + 1, [4]int64{}, false},
		{"large disks", minFanOut, most, [4]int64{4 * most, 2 * most, 2 * most, 2 * most}, true},
		{"small disks", minFanOut, most, [4]int64{most, most, most, most}, false},
		{"one small disk", minFanOut, most, [4]int64{3: most / 2}, false},
		{"the member of both groups has room for one copy", minFanOut, most, [4]int64{2 * most}, false},
	} {
		var target group
		for _, size := range x.disks {
			target.members = append(target.members, &node{capacity: directory.Capacity{Disk: directory.Disk{Level: directory.Roomy, Bytes: size}}})
		}
		first := group{row: &directory.Group{Ranges: directory.Everything()}, members: target.members[:1], weight: directory.Space,
			usage: directory.Usage{Bytes: x.bytes}, report: &directory.LoadReport{Shards: make([]directory.Shard, 1)}}
		first.members[0].outgoing = x.bytes
		c := cluster{goal: goal{weight: directory.Space / x.shares}}
		if got := c.fansOutThrough(&first, &target); got != x.want {
			t.Errorf("%s: group 0 moves everything: %t, want %t", x.name, got, x.want)
		}
	}
}
