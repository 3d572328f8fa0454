package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/lab/netns"
)

// distantRow is one load in one layout.
type distantRow struct {
	name   string
	load   siteLoad
	call   siteCall
	dynamo bool // etcd lacks that API
}

// distantPlans has the rows of each layout. Reads come first, because a checkpoint would add to their traffic.
var distantPlans = []struct {
	layout
	rows []distantRow
}{
	{threeZones, []distantRow{
		{"get", (*spread).reads, site.get, false},
		{"get-64k", (*spread).reads, site.getLong, false},
		{"serializable", (*spread).reads, site.serializableRange, false},
		{"GetItem", (*spread).reads, site.getItem, true},
		{"Query", (*spread).reads, site.query, true},
		{"put", (*spread).loneWrites, site.put, false},
		{"PutItem", (*spread).loneWrites, site.putItem, true},
		{"serializable-busy", readsBeside(site.put), site.serializableRange, false},
		{"GetItem-busy", readsBeside(site.putItem), site.getItem, true},
		{"Query-busy", readsBeside(site.putOwnedItem), site.query, true},
		{"contended", (*spread).contend, site.putContendedItem, true},
	}},
	{fourContinents, []distantRow{
		{"get", (*spread).reads, site.get, false},
		{"put", (*spread).loneWrites, site.put, false},
		{"bulk", (*spread).saturate, site.put, false},
	}},
}

// distantResults has the outcome of each row that was run, by its name in -only.
type distantResults map[string]*siteSamples

func distantName(y layout, row, system string) string { return y.name + "/" + row + "/" + system }

// distance measures each system alone, in sites that are far apart.
func distance(ctx context.Context, o options, l *lab) (*report, error) {
	systems, results, r := append([]variant{{name: "etcd"}}, o.variants()...), distantResults{}, &report{}
	for _, plan := range distantPlans {
		for _, v := range systems {
			rows := slices.DeleteFunc(slices.Clone(plan.rows), func(row distantRow) bool {
				return row.dynamo && v.binary == "" || !o.only.MatchString(distantName(plan.layout, row.name, v.name))
			})
			if len(rows) == 0 {
				continue
			}
			log.Printf("measuring %s in %s", v.name, plan.name)
			if err := l.measureSpread(ctx, o, plan.layout, v, rows, results); err != nil {
				return nil, fmt.Errorf("%s in %s: %w", v.name, plan.name, err)
			}
		}
	}
	for _, plan := range distantPlans {
		results.printLayout(r, plan.layout, plan.rows, systems)
	}
	results.printRatios(r, o.variants())
	return r, nil
}

// measureSpread runs some rows on a new cluster. A variant without a binary is etcd.
func (l *lab) measureSpread(ctx context.Context, o options, y layout, v variant, rows []distantRow, results distantResults) (err error) {
	network, err := netns.NewSites(y.roundTrips())
	if err != nil {
		return err
	}
	defer func() {
		l.stop()
		err = errors.Join(err, network.Close())
	}()
	s := &spread{layout: y, network: network}
	if v.binary == "" {
		err = l.startSpreadEtcd(ctx, s)
	} else {
		err = l.startSpreadTagma(ctx, s, v)
	}
	if err != nil {
		return err
	}
	if err := s.prepare(ctx, o, rows); err != nil {
		return err
	}
	for _, row := range rows {
		x, err := row.load(s, ctx, o.turn, row.call)
		if err != nil {
			return fmt.Errorf("%s: %w", row.name, err)
		}
		results[distantName(y, row.name, v.name)] = x
	}
	return l.clear()
}

// prepare writes the data that the rows read, and waits until every site is served.
func (s *spread) prepare(ctx context.Context, o options, rows []distantRow) error {
	if err := await(ctx, s.clients[0].fillKeys); err != nil {
		return err
	}
	if slices.ContainsFunc(rows, func(row distantRow) bool { return row.dynamo }) {
		if err := s.clients[0].fillTables(ctx); err != nil {
			return err
		}
	}
	if err := parallel(len(s.clients), func(at int) error { return await(ctx, s.clients[at].get) }); err != nil {
		return err
	}
	return s.measureIdling(ctx, o.turn)
}

func (all distantResults) printLayout(r *report, y layout, rows []distantRow, systems []variant) {
	columns, trips := []string{"Layout", "Load", "System"}, []string(nil)
	for at, name := range y.sites {
		columns, trips = append(columns, name+" p50 ms"), append(trips, fmt.Sprintf("%.0f ms from %s", y.quorumMillis()[at], name))
	}
	r.line(fmt.Sprintf("\nIn %s, the round trip to a quorum takes %s.", y.name, strings.Join(trips, ", ")))
	r.table(append(columns, "× round trip", "p99 ms", "Ops/s", "Bytes across sites/op", "Failed")...)
	for _, row := range rows {
		for _, v := range systems {
			if x := all[distantName(y, row.name, v.name)]; x != nil {
				r.row([]string{y.name, row.name, v.name}, append(x.medians(), x.meanMedian()/mean(y.quorumMillis()), x.p99(), x.rate(), x.bytesPerCall(), float64(x.failed))...)
			}
		}
	}
}

func (all distantResults) printRatios(r *report, variants []variant) {
	r.table("Ratio", "System", "Value")
	for _, ratio := range distantRatios {
		for _, v := range variants {
			value := ratio.of(func(y layout, row string) *siteSamples { return all[distantName(y, row, v.name)] }, all)
			if !math.IsNaN(value) {
				r.row([]string{ratio.name, v.name}, value)
			}
		}
	}
}

// rowFinder returns a row of one system, or nil if it was not run.
type rowFinder func(y layout, row string) *siteSamples

var distantRatios = []struct {
	name string
	of   func(own rowFinder, all distantResults) float64 // NaN if a row is missing
}{
	{"GetItem in three zones, over the round trip to a quorum", func(own rowFinder, _ distantResults) float64 {
		return own(threeZones, "GetItem").meanMedian() / mean(threeZones.quorumMillis())
	}},
	{"PutItem there, over a put", func(own rowFinder, _ distantResults) float64 {
		return own(threeZones, "PutItem").meanMedian() / own(threeZones, "put").meanMedian()
	}},
	{"Share of a 64 kB value that crosses zones in a get", func(own rowFinder, _ distantResults) float64 {
		return own(threeZones, "get-64k").bytesPerCall() / longValue
	}},
	{"Puts of 1 kB through one gateway between continents, over etcd", func(own rowFinder, all distantResults) float64 {
		return own(fourContinents, "bulk").rate() / all[distantName(fourContinents, "bulk", "etcd")].rate()
	}},
	{"The farthest writer's puts of a contended item, over those of the best other", func(own rowFinder, _ distantResults) float64 {
		return own(threeZones, "contended").lastSiteShare()
	}},
}

func mean(values []float64) (sum float64) {
	for _, v := range values {
		sum += v
	}
	return sum / float64(len(values))
}

// medians returns each site's median in ms, or NaN if no call has succeeded there.
func (x *siteSamples) medians() (bySite []float64) {
	for _, s := range x.bySite {
		bySite = append(bySite, s.percentileMillis(50))
	}
	return bySite
}

func (x *siteSamples) together() (all sample) {
	for _, s := range x.bySite {
		all.merge(s)
	}
	return all
}

func (x *siteSamples) p99() float64 {
	all := x.together()
	return all.percentileMillis(99)
}

// The figures below are NaN for a row that was not run.

func (x *siteSamples) meanMedian() float64 {
	if x == nil {
		return math.NaN()
	}
	return mean(x.medians())
}

func (x *siteSamples) rate() float64 {
	if x == nil || !x.unpaced {
		return math.NaN()
	}
	return float64(len(x.together().latencies)) / x.seconds
}

func (x *siteSamples) bytesPerCall() float64 {
	if x == nil {
		return math.NaN()
	}
	return x.crossed / float64(len(x.together().latencies))
}

// lastSiteShare compares the calls of the last site, which is the farthest, with the most that another has made.
func (x *siteSamples) lastSiteShare() float64 {
	if x == nil {
		return math.NaN()
	}
	last, most := len(x.bySite)-1, 0
	for _, s := range x.bySite[:last] {
		most = max(most, len(s.latencies))
	}
	return float64(len(x.bySite[last].latencies)) / float64(most)
}
