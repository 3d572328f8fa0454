package mix

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// zoneNames are those of a run in three zones. Nodes go to them in turn.
var zoneNames = []string{"a", "b", "c"}

func zoneOf(id int) string { return zoneNames[id%len(zoneNames)] }

// Outage is a way to lose a zone.
type Outage string

// The outages.
const (
	Killed Outage = "killed"
	Silent Outage = "silent" // its nodes run and reach each other, and all other bytes are held back
	Wiped  Outage = "wiped"  // its nodes are killed and lose their data, and every second one its key too
)

// Outages returns all ways to lose a zone.
func Outages() []Outage { return []Outage{Killed, Silent, Wiped} }

func (s *site) inZone(zone string) []*node {
	return slices.DeleteFunc(s.all(), func(n *node) bool { return zoneOf(n.ID) != zone })
}

// loseAnyZone wipes only the suspect's zone. With the suspect broken elsewhere, the wiped nodes would
// have no quorum to take them back.
func (t *turn) loseAnyZone(ctx context.Context) error {
	defer t.start()()
	zone, how := pick(t.random, zoneNames...), pick(t.random, Outages()...)
	if how == Wiped {
		zone = zoneOf(t.site.suspect.ID)
	}
	nodes := t.site.inZone(zone)
	if how == Wiped {
		report, ok := t.canLoseOne(ctx)
		// No node can return as a newcomer too often, and a group of another size may not survive the zone.
		if !ok || !survives(report, zone) || t.site.wiped.Swap(true) {
			how = Killed
		}
	}
	err := t.loseZone(ctx, nodes, how, func() error { return t.hold(ctx, nodes...) })
	if how != Wiped {
		return err
	}
	// The wiped nodes count as stopped until they vote again, so no other fault may begin before.
	return errors.Join(err, t.Patience.Require(ctx, model.WayBack, "the return of a zone that has lost its disks", func() error {
		if t.site.recovered.Load() {
			return nil
		}
		report, err := t.status(ctx)
		excused := -1
		if t.site.suspect.faulty() {
			excused = t.site.suspect.ID
		}
		return errors.Join(err, testbed.Unhealthy(report.Groups, excused))
	}))
}

// survives reports whether `tagma status` says that every group serves without a zone.
func survives(r health.Report, zone string) bool {
	return slices.ContainsFunc(r.Zones, func(z health.Domain) bool { return z.Name == zone && z.SurvivesOutage })
}

// loseZone takes a zone's nodes away until meanwhile returns, and then starts to bring them back.
func (t *turn) loseZone(ctx context.Context, nodes []*node, how Outage, meanwhile func() error) error {
	t.log.Printf("%s: nodes %v are %s", t.name, nodes, how)
	if how == Silent {
		var ids []int
		for _, n := range nodes {
			defer n.disturb()()
			ids = append(ids, n.ID)
		}
		defer t.site.cluster.Isolate(ids)()
		return meanwhile()
	}
	var keyless []*node
	err := whileStopped(nodes, func() (err error) {
		for i := 0; how == Wiped && i < len(nodes); i++ {
			if n := nodes[i]; i%2 == 0 {
				err = errors.Join(err, testbed.EraseData(n.Dir))
			} else {
				n.lost.Store(true)
				keyless, err = append(keyless, n), errors.Join(err, os.RemoveAll(n.Dir))
			}
		}
		return errors.Join(err, meanwhile())
	})
	for _, n := range keyless {
		err = errors.Join(err, t.Patience.Require(ctx, model.WayBack, "replacing a node of a lost zone", func() error {
			if !n.lost.Load() || t.site.recovered.Load() { // the operator replaces it at the end of the run
				return nil
			}
			if err := t.replace(ctx, n); err != nil || !n.lost.Load() {
				return err
			}
			return fmt.Errorf("the new key of node %v is not registered yet", n)
		}))
	}
	return err
}
