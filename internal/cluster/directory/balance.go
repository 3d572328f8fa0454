package directory

import (
	"cmp"
	"errors"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

const balanceRow = "b" // from protocol 3 on

// BalanceFloorName names the setting behind Policy.Floor.
const BalanceFloorName = "balance-floor"

// Bounds and defaults of Policy.Floor.
const (
	minFloorBytes     = 1 << 10
	defaultFloorBytes = 64 << 20
	maxFloorBytes     = 1 << 40
	minFloorLoad      = 10 * OpsPerSecond
	maxFloorLoad      = 200 * OpsPerSecond
	maxLoadPatience   = 300_000 // ms
)

func (t *policyTail) balanceFloor() numericSetting {
	return numericSetting{BalanceFloorName, "data per group below which rebalancing mostly follows hash space instead of bytes", &t.BalanceFloor, sizeUnits, minFloorBytes, maxFloorBytes}
}

// Floor returns what an equal share of the hash space counts as, beside what it holds.
// A floor below the default lowers the load in proportion.
func (p *Policy) Floor() Usage {
	bytes := cmp.Or(p.BalanceFloor, defaultFloorBytes)
	return Usage{bytes, min(max(bytes*maxFloorLoad/defaultFloorBytes, minFloorLoad), maxFloorLoad)}
}

// LoadPatience returns for how many milliseconds load must call for a move before it causes one.
// That outlasts a burst and the averages that remember it. It falls with the floor of load.
func (p *Policy) LoadPatience() int64 { return maxLoadPatience * p.Floor().Load / maxFloorLoad }

// Finding is what the planner has found in the reports.
type Finding uint8

// Findings. Later versions may add others.
const (
	Balanced      Finding = iota
	Waiting               // for changes under way, or for the reports that follow them
	TooManyBytes          // on a node
	TooMuchLoad           // on a node
	TooFewBytes           // on a node
	TooLittleLoad         // on a node
	TooFewRanges          // the target of a move owns almost none of the hash space
	ShardTooLarge         // see Policy.ShardLimit
)

// Reason is a Finding with its subject.
type Reason struct {
	Finding Finding
	Source  uint64 // the group, if this is the reason for a move
	Node    int
	Percent int64 // of its share that the node has
}

// Code implements codec.Value.
func (r *Reason) Code(c *codec.Coder) {
	codec.Enum(c, &r.Finding, ^Finding(0))
	codec.Numbers(c, &r.Source)
	codec.Numbers(c, &r.Node)
	codec.Numbers(c, &r.Percent)
}

// Balance is the row that tells those who have no reports what the planner makes of them.
// It is written once a group has outgrown the Floor, and from then on all groups report.
// It is also the action that writes the row.
type Balance struct {
	Round uint64   // rises whenever a command or a node's state may give the planner work
	State Reason   // Balanced, Waiting, or an imbalance that no move improves yet
	Moves []Reason // for the planner's moves under way, at most MaxActions

	// LoadSince is the agreed time since which load has called for moves, or 0. In the action,
	// it only says whether load does.
	LoadSince int64

	Spare codec.Spare
}

// Tag implements Action.
func (*Balance) Tag() uint8 { return 8 }

// Code implements codec.Value.
func (b *Balance) Code(c *codec.Coder) {
	codec.Numbers(c, &b.Round)
	b.State.Code(c)
	codec.List(c, &b.Moves, MaxActions, (*Reason).Code)
	codec.Numbers(c, &b.LoadSince)
	b.Spare.Code(c)
}

func (b *Balance) apply(d *Directory) error {
	if !protocol.Has(d.Protocol(), protocol.Balancing) {
		return errors.New("the planner's findings need protocol version 3")
	}
	row, old := *b, cmp.Or(decodeRow[Balance](d.peek(balanceRow)), &Balance{Round: b.Round})
	if old.Round != b.Round {
		row.Round, row.State = old.Round, Reason{Finding: Waiting}
	}
	if b.LoadSince != 0 {
		row.LoadSince = cmp.Or(old.LoadSince, d.now, 1)
	}
	d.put(balanceRow, &row)
	return nil
}

// unsettle voids the planner's last finding, so that nobody takes the cluster for settled
// before the planner has seen a change.
func (d *Directory) unsettle() {
	if b := decodeRow[Balance](d.peek(balanceRow)); b != nil {
		b.Round, b.State = b.Round+1, Reason{Finding: Waiting}
		d.put(balanceRow, b)
	}
}
