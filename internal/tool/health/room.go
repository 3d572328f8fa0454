package health

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

// Shortage is a disk for which copies wait.
type Shortage struct {
	Node         int   `json:"node"`
	MissingBytes int64 `json:"missing_bytes"` // by which the disk is too small
}

// Shortages are ascending by node.
type Shortages []Shortage

// ShortagesOf returns what the planner has recorded.
func ShortagesOf(s *directory.Snapshot) (all Shortages) {
	for _, x := range s.Waiting.Shortages {
		all = append(all, Shortage{x.Node, x.Bytes})
	}
	return all
}

// String lists the first few as a clause.
func (all Shortages) String() string {
	const shown = 8
	var clauses []string
	for _, x := range all[:min(len(all), shown)] {
		clauses = append(clauses, fmt.Sprintf("node %d lacks %s", x.Node, Bytes(x.MissingBytes)))
	}
	if len(all) > shown {
		clauses = append(clauses, fmt.Sprintf("and so do %d more", len(all)-shown))
	}
	return strings.Join(clauses, ", ")
}

// AdviceOnRoom is the next step while copies wait for disk space.
const AdviceOnRoom = "enlarge those disks, add nodes with `tagma node add`, or delete keys and compact; the copies then start by themselves"

// undoOf returns the tagma commands, without the program's name, that take back the operators' unfinished
// changes. They bring back no node that is down or suspected of lying.
func undoOf(s *directory.Snapshot, liars []Liar) (commands []string) {
	var back []string
	for _, n := range s.Nodes {
		leaving := (n.State == directory.Draining || n.State == directory.Leaving) && len(n.Groups) > 0
		suspect := s.Convicted(n.ID) || slices.ContainsFunc(liars, func(l Liar) bool { return l.Node == n.ID })
		if leaving && !suspect && n.DownSince == 0 && !n.Destroyed() {
			back = append(back, fmt.Sprint(n.ID))
		}
	}
	if back != nil {
		commands = append(commands, "node drain "+strings.Join(back, " ")+" --undo") //quoted: they are numbers
	}
	size := s.Head.GroupSize
	for _, g := range s.LiveGroups() {
		size = min(size, len(g.Seats.Nodes))
	}
	if size < s.Head.GroupSize {
		commands = append(commands, fmt.Sprint("group resize ", size))
	}
	for _, x := range s.Waiting.Moves {
		name := shell.Word(string(x.Keyspace))
		if x.Keyspace[0] == '-' {
			name = "-- " + name
		}
		commands = append(commands, fmt.Sprintf("keyspace move %s %d", name, s.Owner(x.Keyspace).ID)) //quoted: name is
	}
	return commands
}

// RoomLines says what copies wait for, and what the operator can do. It is empty if none waits.
func (r Report) RoomLines() (lines []string) {
	if len(r.Shortages) == 0 {
		return nil
	}
	lines = []string{"copies wait for disk space: " + r.Shortages.String(), "next: " + AdviceOnRoom}
	for _, command := range r.Undo {
		lines = append(lines, "or undo the change with `tagma "+command+"`") //quoted: by undoOf
	}
	return lines
}

// modelParts is into how many equal keyspaces a forecast cuts the data of a group.
const modelParts = 16

// ForecastRoom warns if the planner, on a model with the present sizes, ends with copies that wait for disk space.
// known is a keyspace whose size is known, or zero. The model takes all other data to be evenly divisible.
func (i *Impact) ForecastRoom(ctx context.Context, after *directory.Snapshot, sizes Sizes, known scalesim.Keyspace) {
	ctx, cancel := context.WithTimeout(ctx, forecastTime)
	defer cancel()
	var keyspaces []scalesim.Keyspace
	for _, g := range after.LiveGroups() {
		bytes := sizes[g.ID].Bytes
		if known.Bytes > 0 && g.Ranges.Has(known.Position) {
			keyspaces, bytes = append(keyspaces, known), max(bytes-known.Bytes, 0)
		}
		keyspaces = append(keyspaces, spreadOver(g.Ranges, bytes)...)
	}
	model := scalesim.From(after, max(time.Now().UnixMilli(), after.Head.HoldUntil))
	model.Store(keyspaces)
	if _, err := model.Settle(ctx); err == nil && len(model.Waiting.Shortages) > 0 {
		i.warn("The data does not fit: %s. The copies wait for room, and `tagma status` says how to go on or to undo this.", ShortagesOf(model.Snapshot))
	}
}

// spreadOver returns equal keyspaces with so many bytes in all, at equal distances in some ranges.
func spreadOver(ranges directory.Ranges, bytes int64) (keyspaces []scalesim.Keyspace) {
	for part := range uint64(modelParts) {
		offset := (2*part + 1) * ranges.Size() / (2 * modelParts)
		for _, r := range ranges {
			if offset < r.Hi-r.Lo && bytes > 0 {
				keyspaces = append(keyspaces, scalesim.Keyspace{Position: r.Lo + offset, Usage: directory.Usage{Bytes: bytes / modelParts}})
				break
			}
			offset -= r.Hi - r.Lo
		}
	}
	return keyspaces
}
