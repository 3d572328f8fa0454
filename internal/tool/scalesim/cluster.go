package scalesim

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// Options describe a new cluster.
type Options struct {
	Nodes, GroupSize     int
	Zones, Organisations int // that nodes are assigned to in turn; 0: no labels

	ZoneOf []string // by node ID; overrides Zones for the nodes that it covers
	HostOf []int    // by node ID; each other node has a host of its own
}

// Cluster is a directory with modelled groups.
type Cluster struct {
	*directory.Snapshot
	Founding *directory.Founding
	Now      int64  // milliseconds
	Copied   uint64 // positions of the hash space that replicas have received

	// CopiedBytes is Copied for the bytes of the keyspaces given to Store.
	CopiedBytes int64
	// SplitBytes is what replicas have copied within themselves, to split shards.
	SplitBytes int64

	keyspaces []Keyspace            // ascending by position
	shards    map[uint64]shardModel // by position
	options   Options
	store     directory.Memory
	observe   func(directory.Stamp, []directory.Row)
}

// New returns a cluster as `tagma init` lays it out. observe, which may be nil, sees every version.
func New(o Options, observe func(directory.Stamp, []directory.Row)) (*Cluster, error) {
	c := &Cluster{Snapshot: &directory.Snapshot{}, Now: 1, options: o, store: directory.Memory{}, observe: observe}
	nodes := c.Newcomers(o.Nodes)
	c.Founding = &directory.Founding{Threshold: 1, Nodes: nodes, Groups: planner.Layout(nodes, o.GroupSize),
		Policy: directory.FirstPolicy(protocol.Newest)}
	if err := c.Founding.Check(); err != nil {
		return nil, err
	}
	c.Edit(func(d *directory.Directory) { d.Found(c.Founding, c.Founding.FirstEpoch(), nil) })
	return c, nil
}

// Clone returns an independent cluster that nobody observes.
func (c *Cluster) Clone() *Cluster {
	clone := *c
	clone.store, clone.observe = maps.Clone(c.store), nil
	return &clone
}

// Newcomers returns identities for the next node IDs.
func (c *Cluster) Newcomers(count int) []directory.Identity {
	nodes := make([]directory.Identity, count)
	for i := range nodes {
		n, id := &nodes[i], len(c.Nodes)+i
		n.Address = fmt.Sprintf("node-%d.example:7400", id)
		n.Key = sha256.Sum256([]byte(n.Address))
		n.Zone, n.Organisation = label("zone", id, c.options.Zones), label("org", id, c.options.Organisations)
		if id < len(c.options.ZoneOf) {
			n.Zone = c.options.ZoneOf[id]
		}
		if id < len(c.options.HostOf) {
			n.Address = fmt.Sprintf("host-%d.example:%d", c.options.HostOf[id], 7400+id)
		}
	}
	return nodes
}

func label(kind string, id, count int) string {
	if count == 0 {
		return ""
	}
	return fmt.Sprintf("%s-%d", kind, id%count)
}

// Edit runs one slot of group 0, and reports whether it changed the directory.
func (c *Cluster) Edit(edit func(*directory.Directory)) bool {
	d := directory.Edit(c.store, c.Now)
	edit(d)
	stamp, rows := d.Commit()
	if len(rows) == 0 {
		return false
	}
	c.Snapshot = c.With(stamp.Version, rows)
	if c.observe != nil {
		c.observe(stamp, rows)
	}
	return true
}

// Run executes an operator command.
func (c *Cluster) Run(command directory.Command) (err error) {
	c.Edit(func(d *directory.Directory) { err = d.Run(command) })
	return err
}

// Add registers new nodes.
func (c *Cluster) Add(count int) error {
	return c.Run(&directory.AddNodes{Nodes: c.Newcomers(count), Eligible: true})
}

// Drain starts to drain nodes.
func (c *Cluster) Drain(ids ...int) error {
	return c.Run(&directory.SetNodeState{Nodes: ids, State: directory.Draining})
}

// Plan applies the planner's next plan, once the pauses after failed moves are over.
// The error names the actions that the directory refused.
func (c *Cluster) Plan() (plan directory.Plan, err error) {
	for id := range c.Head.NextGroup {
		c.Now = max(c.Now, c.Retry(directory.GroupMoves, id).After)
	}
	c.report()
	if plan = planner.Next(c.Snapshot, c.Now); len(plan) == 0 && c.Balance != nil && c.Balance.LoadSince != 0 {
		c.Now = max(c.Now, c.Balance.LoadSince+c.Policy.LoadPatience()) // modelled load lasts
		plan = planner.Next(c.Snapshot, c.Now)
	}
	if len(plan) > 0 {
		c.Edit(func(d *directory.Directory) { err = d.Apply(plan) })
	}
	return plan, err
}

// Settle alternates between planning and finishing the planned changes, until
// nothing more can happen. It returns the number of plans.
func (c *Cluster) Settle(ctx context.Context) (plans int, err error) {
	for ; plans < 1000+len(c.Nodes); plans++ {
		for changed := true; changed; {
			changed = c.Answer(c.Groups...)
		}
		if plan, err := c.Plan(); err != nil || len(plan) == 0 || ctx.Err() != nil {
			return plans, errors.Join(err, ctx.Err())
		}
	}
	return plans, fmt.Errorf("the planner has not converged after %d plans", plans)
}

// MaxOverMean returns the highest load of a node, relative to the mean of the active nodes.
func (c *Cluster) MaxOverMean() float64 {
	loads, total := make([]uint64, len(c.Nodes)), uint64(0)
	for _, g := range c.LiveGroups() {
		for _, id := range g.Seats.Nodes {
			loads[id] += g.Ranges.Size()
			total += g.Ranges.Size()
		}
	}
	return float64(slices.Max(loads)) * float64(c.Head.Census.Active) / float64(total)
}

// Cost is the outcome of a change of the active nodes.
type Cost struct {
	Copied      float64 `json:"copied_fraction"`   // of all replicated bytes
	OverIdeal   float64 `json:"copied_over_ideal"` // the ideal is the fair share of the nodes added or lost
	MaxOverMean float64 `json:"max_over_mean"`     // afterwards
	Plans       uint64  `json:"plans"`
}

// Measure makes a change that adds or removes active nodes, and settles the cluster.
func (c *Cluster) Measure(ctx context.Context, change func() error) (Cost, error) {
	before, plans, copied := c.Head.Census.Active, c.Head.Plans, c.Copied
	if err := change(); err != nil {
		return Cost{}, err
	}
	_, err := c.Settle(ctx)
	after := c.Head.Census.Active
	fraction := float64(c.Copied-copied) / directory.Space / float64(c.Head.GroupSize)
	ideal := 1 - float64(min(before, after))/float64(max(before, after))
	return Cost{fraction, fraction / ideal, c.MaxOverMean(), c.Head.Plans - plans}, err
}
