package directory

import (
	"encoding/binary"
	"fmt"

	"github.com/tagma-db/tagma/internal/base/codec"
)

const (
	// SeatsPerUnit is how many groups a node is in for each unit of its capacity.
	SeatsPerUnit = 4
	// MaxUnits bounds the capacity of a node.
	MaxUnits = MaxSeats / SeatsPerUnit / 2

	capacityPrefix = 'c'    // of rows that exist from protocol 3 on
	diskPause      = 60_000 // ms between a node's changes of its Disk, unless the level rises
)

// DiskLevel says how much of its room for data a node has used.
type DiskLevel uint8

// Levels.
const (
	Roomy DiskLevel = iota
	Fair            // from 60%: its Limit does not rise
	Tight           // from 80%: it takes no seat
	Full            // from 90%: it loses seats
	diskLevelEnd
)

func (l DiskLevel) String() string { return [...]string{"roomy", "fair", "tight", "full"}[l] }

// Percent returns where the level begins.
func (l DiskLevel) Percent() int64 { return [...]int64{0, 60, 80, 90}[l] }

// Disk is a node's own, unverifiable account of its disk. It can only cost that node seats.
type Disk struct {
	Level DiskLevel
	Bytes int64 // roughly the data that it can hold in all; 0: unknown
}

// Code implements codec.Value.
func (x *Disk) Code(c *codec.Coder) {
	codec.Enum(c, &x.Level, diskLevelEnd)
	codec.Numbers(c, &x.Bytes)
	c.Require(x.Bytes >= 0 && x.Bytes <= MaxFigure*MaxSeats)
}

// Capacity is the row that says how much a node should hold. Most nodes have none.
type Capacity struct {
	Units int // as operators have set it; 0 means 1

	Disk    Disk
	DiskAt  int64  // agreed time of the last change of Disk
	Changes uint64 // that the node's accounts have caused

	Limited bool // its disk has been full, so it should have at most Limit seats
	Limit   int
	LimitAt int64 // agreed time of the last change of Limit

	Spare codec.Spare
}

// Code implements codec.Value.
func (x *Capacity) Code(c *codec.Coder) {
	codec.Numbers(c, &x.Units, &x.Limit)
	x.Disk.Code(c)
	codec.Numbers(c, &x.DiskAt, &x.LimitAt)
	codec.Numbers(c, &x.Changes)
	c.Bools(&x.Limited)
	x.Spare.Code(c)
}

// Seats returns how many seats the operators want the node to have.
func (x Capacity) Seats() int { return SeatsPerUnit * max(1, x.Units) }

// After returns the row after a node has given an account of its disk at an agreed time.
// A node loses or regains one seat per EvictAfter, so a lie achieves no more than silence.
func (x Capacity) After(disk Disk, n *Node, s *Settings, now int64) (_ Capacity, changed bool) {
	passed := func(since, pause int64) bool { return now < since || now-since >= pause }
	seats := len(n.Groups)
	if x.Limited {
		seats = min(seats, x.Limit)
	}
	switch due := disk == x.Disk && x.Limited && passed(x.LimitAt, s.EvictAfter); {
	case n.State == Removed:
		return x, false
	case disk.Level > x.Disk.Level, disk != x.Disk && passed(x.DiskAt, diskPause):
		if (disk.Level == Full) != (x.Disk.Level == Full) {
			x.Limited, x.Limit, x.LimitAt = true, seats, now
		}
		x.Disk, x.DiskAt = disk, now
	case due && disk.Level == Full && seats > 0 && len(n.Groups) <= x.Limit:
		x.Limit, x.LimitAt = seats-1, now
	case due && disk.Level == Roomy:
		x.Limited, x.Limit, x.LimitAt = x.Limit+1 < x.Seats(), x.Limit+1, now
	default:
		return x, false
	}
	x.Changes++
	return x, true
}

func capacityRow(id int) string {
	return string(binary.BigEndian.AppendUint64([]byte{capacityPrefix}, uint64(id)))
}

// Capacity returns a node's row, or zero.
func (s *Snapshot) Capacity(id int) (x Capacity) {
	if id < len(s.capacities) && s.capacities[id] != nil {
		x = *s.capacities[id]
	}
	return x
}

// Capacity returns a node's row, or zero.
func (d *Directory) Capacity(id int) (x Capacity) {
	if raw := d.peek(capacityRow(id)); raw != nil {
		codec.MustDecode(raw, &x)
	}
	return x
}

// SetDisk applies a node's account of its disk.
func (d *Directory) SetDisk(id int, disk Disk) {
	if x, changed := d.Capacity(id).After(disk, d.Node(id), &d.Policy().Settings, d.now); changed {
		d.put(capacityRow(id), &x)
		d.unsettle()
	}
}

// SetCapacity sets how many shares of the data a node holds. It also returns the seats that
// a full disk has cost the node, unless the disk is still full.
type SetCapacity struct{ Node, Units int }

// Tag implements Command.
func (*SetCapacity) Tag() uint8 { return 41 }

// Code implements codec.Value.
func (x *SetCapacity) Code(c *codec.Coder) { codec.Numbers(c, &x.Node, &x.Units) }

func (x *SetCapacity) String() string {
	return fmt.Sprintf("Set the capacity of node %d to %d, so that it is a member of up to %d groups.", x.Node, x.Units, SeatsPerUnit*x.Units)
}

func (x *SetCapacity) run(d *Directory) error {
	if _, err := d.existingNode(x.Node); err != nil {
		return err
	}
	if x.Units < 1 || x.Units > MaxUnits {
		return fmt.Errorf("a node has a capacity from 1 to %d, not %d; `tagma node drain` moves all replicas off it", MaxUnits, x.Units)
	}
	row := d.Capacity(x.Node)
	row.Units, row.Limited = x.Units, row.Disk.Level == Full
	d.put(capacityRow(x.Node), &row)
	return nil
}
