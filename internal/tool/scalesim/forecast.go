package scalesim

import (
	"context"
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
)

// Forecast is the output of `tagma plan`.
type Forecast struct {
	Nodes          int              `json:"nodes"`
	GroupSize      int              `json:"group_size"`
	Faults         int              `json:"faults_per_group"`
	Groups         int              `json:"groups"`          // that store keyspaces
	DirectoryGroup bool             `json:"directory_group"` // group 0 exists besides them
	MaxOverMean    float64          `json:"max_over_mean"`
	Faulty         float64          `json:"faulty"`
	ExpectedBroken float64          `json:"expected_broken_groups"`
	ChanceBroken   float64          `json:"chance_of_broken_group"`
	Changes        []ForecastChange `json:"changes"`
	Planner        string           `json:"planner"` // why it leaves the cluster as it is

	Outages         int     `json:"outages_per_group"` // members that may stop or lie while the group serves
	ExpectedStopped float64 `json:"expected_stopped_groups"`
	ChanceStopped   float64 `json:"chance_of_stopped_group"`

	// Whether every group survives that of any one zone; false without zones.
	ZoneOutage     bool `json:"survives_zone_outage"`
	ZoneCompromise bool `json:"survives_zone_compromise"`
}

// ForecastChange is the cost of adding or draining nodes.
type ForecastChange struct {
	Added int `json:"nodes_added"` // negative: drained
	Cost
	Reasons []string `json:"reasons"` // the planner's first, at most maxReasons
}

const maxReasons = 3

// NewForecast models a cluster with a balance tolerance such as "10%", whose nodes are each
// faulty with the given probability.
func NewForecast(ctx context.Context, o Options, tolerance string, faulty float64) (*Forecast, error) {
	c, err := New(o, nil)
	if err != nil {
		return nil, err
	}
	if err := c.Run(&directory.Configure{Name: "balance-tolerance", Value: tolerance}); err != nil {
		return nil, err
	}
	if _, err := c.Settle(ctx); err != nil {
		return nil, err
	}
	f := &Forecast{Nodes: o.Nodes, GroupSize: o.GroupSize, Faults: quorum.Size(o.GroupSize).F(), Groups: len(c.LiveGroups()),
		DirectoryGroup: len(c.Groups[0].Ranges) == 0, MaxOverMean: c.MaxOverMean(), Faulty: faulty, Planner: planner.Verdict(c.Snapshot, c.Now)}
	if f.DirectoryGroup {
		f.Groups--
	}
	f.ExpectedBroken, f.ChanceBroken = c.Risk(faulty)
	f.Outages = quorum.Size(o.GroupSize).Outages()
	f.ExpectedStopped, f.ChanceStopped = c.riskBeyond(f.Outages, faulty)
	if o.Zones > 0 {
		f.ZoneOutage, f.ZoneCompromise = survivesZones(c.Snapshot)
	}
	for _, added := range []int{1, max(2, o.GroupSize), -1} {
		if o.Nodes+added < o.GroupSize {
			continue
		}
		trial, reasons := c.Clone(), []string{}
		trial.observe = func(directory.Stamp, []directory.Row) { reasons = addReasons(reasons, trial.Snapshot) }
		cost, err := trial.Measure(ctx, func() error {
			if added < 0 {
				return trial.Drain(o.Nodes - 1)
			}
			return trial.Add(added)
		})
		if err != nil {
			return nil, err
		}
		f.Changes = append(f.Changes, ForecastChange{added, cost, reasons})
	}
	return f, nil
}

func survivesZones(s *directory.Snapshot) (outage, compromise bool) {
	outage, compromise = true, true
	for _, g := range s.LiveGroups() {
		var zones []string
		for _, id := range g.Seats.Nodes {
			zones = append(zones, s.Node(id).Zone)
		}
		for _, x := range planner.Exposures(zones, 0) {
			outage, compromise = outage && x.SurvivesOutage, compromise && x.SurvivesCompromise
		}
	}
	return outage, compromise
}

// addReasons adds the distinct reasons for the changes under way.
func addReasons(reasons []string, s *directory.Snapshot) []string {
	add := func(reason string) {
		if reason != "" && len(reasons) < maxReasons && !slices.Contains(reasons, reason) {
			reasons = append(reasons, reason)
		}
	}
	for _, g := range s.LiveGroups() {
		if add(planner.WhyMembers(s, g)); g.Orders.Move.Number != 0 {
			add(planner.WhyMove(s, &g.Orders.Move))
		}
	}
	return reasons
}
