package restore

import (
	"context"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/jobs"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/remote"
)

const (
	// A node rejects writes once less than this share of its disk, or so many bytes, is free (storage.Room).
	reservedShare = 20
	reservedBytes = 128 << 20

	loggedBytes  = 256 << 20 // of pages, which the WAL may hold beside the store
	parallelAsks = 64
)

const makeRoom = "enlarge the disks, or free space with `tagma compaction` and `tagma defrag`; `tagma doctor` shows each disk"

// usableBytes returns how much more a node can store before it rejects writes.
func usableBytes(v *control.Vitals) int64 {
	if v.DiskFull {
		return 0
	}
	return max(0, v.DiskFreeBytes-max(v.DiskBytes/reservedShare, reservedBytes))
}

// checkSpace refuses a plan that some group could not load. The old rows count as used, because
// a store frees their space only later.
func (p *restorePlan) checkSpace(ctx context.Context, c *remote.Cluster, s *directory.Snapshot) error {
	needs := map[int]int64{} // by node
	for _, k := range p.keyspaces {
		for _, id := range s.Owner([]byte(k.name)).Seats.Nodes {
			for _, page := range k.pages {
				needs[id] += int64(page.size)
			}
		}
	}
	ids, vitals := slices.Sorted(maps.Keys(needs)), make([]*control.Vitals, len(s.Nodes))
	err := jobs.Limited(ctx, parallelAsks, len(ids), func(ctx context.Context, i int) error {
		ctx, cancel := sshagent.WithTimeout(ctx, min(c.Timeout, client.DefaultTimeout))
		defer cancel()
		answer, _ := c.Conn.Ask(ctx, route.Node{ID: ids[i], Node: s.Node(ids[i]).Node}, 0, &control.GetVitals{}) // a failure is a missing answer
		vitals[ids[i]], _ = answer.(*control.Vitals)
		return nil
	})
	for _, g := range p.groups(s) {
		if err == nil {
			err = judgeSpace(g.ID, g.Seats.Nodes, needs, vitals)
		}
	}
	return err
}

// judgeSpace lets up to n−q members be short of space or silent, so that a liar has no veto.
// At most f may be short, because a group refuses writes once f+1 disks are full.
// needs and vitals are by node.
func judgeSpace(group uint64, members []int, needs map[int]int64, vitals []*control.Vitals) error {
	var short []int
	silent, most := 0, int64(0)
	for _, id := range members {
		switch v, need := vitals[id], needs[id]+min(needs[id], loggedBytes); {
		case v == nil:
			silent++
		case (v.DiskFull || v.DiskBytes > 0) && usableBytes(v) < need:
			short, most = append(short, id), max(most, need)
		}
	}
	if size := quorum.Size(len(members)); len(short) == 0 || len(short) <= size.F() && len(short)+silent <= size.Outages() {
		return nil
	}
	return advice.Refuse(makeRoom,
		"nothing was changed, because nodes %v of group %d lack the disk space to finish the restore, which needs %d MiB above their reserve", short, group, most>>20+1)
}

// checkDownload fails if the target's groups do not fit into work. Their size alone is no reason
// to do without the comparison, because the restore has already copied and verified the whole backup.
func checkDownload(ctx context.Context, c *remote.Cluster, groups []*directory.Group, work string) error {
	var bytes int64
	for _, g := range groups {
		list, err := c.Conn.Keyspaces(ctx, g.ID, g.Ranges)
		if err != nil {
			return err
		}
		for _, k := range list {
			bytes += k.Bytes
		}
	}
	disk, err := storage.Disk().GetDiskUsage(work)
	if err != nil {
		return err
	}
	return judgeDownload(bytes, int64(disk.AvailBytes))
}

// judgeDownload leaves half of the free space for the store's overhead.
func judgeDownload(bytes, free int64) error {
	if bytes > free/2 {
		return advice.Refuse("make room beside the backup", "a copy of the target's groups needs %d MiB on this host, and %d MiB are free", 2*bytes>>20, free>>20)
	}
	return nil
}
