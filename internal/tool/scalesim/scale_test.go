package scalesim

import (
	"cmp"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// eachSize runs a test for the numbers of nodes in SCALE.
func eachSize(t *testing.T, test func(t *testing.T, nodes int)) {
	eachSizeOf(t, cmp.Or(os.Getenv("SCALE"), "100 1000"), test)
}

func eachSizeOf(t *testing.T, sizes string, test func(t *testing.T, nodes int)) {
	for _, text := range strings.Fields(sizes) {
		nodes, err := strconv.Atoi(text)
		must(t, err)
		t.Run(text, func(t *testing.T) { test(t, nodes) })
	}
}

// world is a cluster whose correct nodes share two verified copies of the directory.
type world struct {
	*Cluster
	t              *testing.T
	group0         *directorytest.Group
	stamp          directory.Stamp
	unpublished    []directory.Row
	source, behind *directory.Copy
	random         *rand.Rand
}

func newWorld(t *testing.T, nodes int) *world {
	w := &world{t: t, group0: directorytest.NewGroup(wire.Digest{1}, 0), random: rand.New(rand.NewPCG(1, 1))}
	var err error
	w.Cluster, err = New(Options{Nodes: nodes, GroupSize: 4, Zones: 10}, func(stamp directory.Stamp, rows []directory.Row) {
		w.stamp, w.unpublished = stamp, append(w.unpublished, rows...)
	})
	must(t, err)
	small, err := New(Options{Nodes: 4, GroupSize: 4}, nil) // the copies start from a genesis of four nodes
	must(t, err)
	w.source = directory.NewCopy(small.Founding, w.group0.Epoch, auth.Ed25519{})
	w.behind = directory.NewCopy(small.Founding, w.group0.Epoch, auth.Ed25519{})
	return w
}

// download brings a node up to date over the wire format, and returns the bytes that it took.
func (w *world) download() (size int) {
	must(w.t, w.source.Apply(&directory.Update{Rows: w.unpublished, Certificate: w.group0.Certify(w.stamp)}))
	w.unpublished = nil
	var d directory.Download
	for more := true; more; {
		var page directory.Update
		raw := codec.Encode(w.source.Page(d.Cursor(w.behind)))
		must(w.t, codec.Decode(raw, &page))
		var err error
		more, err = d.Take(w.behind, &page)
		must(w.t, err)
		size += len(raw) + w.frameBytes(&control.GetProgress{}) // which has only a header
	}
	if w.behind.Version != w.Version {
		w.t.Fatalf("the copy has version %d, want %d", w.behind.Version, w.Version)
	}
	return size
}

// gossip spreads the newest version from one member of group 0 while a fifth of the nodes
// forward nothing. It returns the hops taken and the correct nodes left to learn it from a probe.
func (w *world) gossip() (hops, missed int) {
	s, waiting := w.behind.Snapshot, make([]bool, len(w.Nodes))
	correct := 0
	for id := range waiting {
		if waiting[id] = !w.down(id) && w.random.IntN(5) != 0; waiting[id] {
			correct++
		}
	}
	missed = correct
	for senders := s.Groups[0].Seats.Nodes[:1]; len(senders) > 0; hops++ {
		var told []int
		for _, sender := range senders {
			for _, id := range s.Audience(sender) {
				if waiting[id] {
					waiting[id], told = false, append(told, id)
				}
			}
		}
		senders, missed = told, missed-len(told)
	}
	if missed > correct/1000 || hops > 12 {
		w.t.Errorf("%d of %d correct nodes were not told in %d hops", missed, correct, hops)
	}
	return hops - 1, missed
}

// lose fails nodes for good, and evicts them as fast as the directory allows.
func (w *world) lose(ids []int) error {
	opine := func(h directory.Health) bool {
		return w.Edit(func(d *directory.Directory) {
			for _, id := range ids {
				d.SetHealth(id, h)
			}
		})
	}
	opine(directory.Down)
	if plan := planner.Next(w.Snapshot, w.Now); len(plan) > 0 {
		w.t.Errorf("%d actions before any eviction", len(plan))
	}
	for w.Now += w.Policy.Settings.EvictAfter; opine(directory.Evict); {
		if _, err := w.Settle(w.t.Context()); err != nil {
			return err
		}
	}
	if at := slices.IndexFunc(ids, func(id int) bool { return len(w.Nodes[id].Groups) > 0 }); at >= 0 {
		w.t.Errorf("failed node %d still has seats", ids[at])
	}
	return nil
}

func (w *world) zone(name string) (ids []int) {
	for _, n := range w.Nodes {
		if n.Zone == name && n.State == directory.Active {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// event measures a change. maxBalance bounds the fullest node over the mean afterwards.
func (w *world) event(name string, maxTraffic, maxBalance float64, change func() error) {
	cost, err := w.Measure(w.t.Context(), change)
	must(w.t, err)
	size := w.download()
	hops, missed := w.gossip()
	w.t.Logf("%-14s max/mean %.3f  copied/ideal %.2f  plans %4d  directory delta %6d kB  hops %d  missed %d",
		name, cost.MaxOverMean, cost.OverIdeal, cost.Plans, size/1000, hops, missed)
	if cost.MaxOverMean > maxBalance || cost.OverIdeal > maxTraffic || !planner.Settled(w.Snapshot) {
		w.t.Errorf("%s: want a settled cluster, max/mean at most %.2f and copied/ideal at most %.2f", name, maxBalance, maxTraffic)
	}
}

// loseAndRemove evicts nodes, and then removes them, which dissolves their share of the groups. maxTraffic bounds the latter.
func (w *world) loseAndRemove(name string, maxTraffic float64, ids []int) {
	share := float64(len(ids)) / float64(w.Head.Census.Active)
	w.event("lose "+name, repair, standingIn, func() error { return w.lose(ids) })
	before := w.Copied
	must(w.t, w.Run(&directory.SetNodeState{Nodes: ids, State: directory.Leaving}))
	_, err := w.Settle(w.t.Context())
	must(w.t, err)
	traffic := float64(w.Copied-before) / directory.Space / float64(w.Head.GroupSize) / share
	w.t.Logf("%-14s max/mean %.3f  copied/ideal %.2f", "remove "+name, w.MaxOverMean(), traffic)
	if w.MaxOverMean() > balanced || traffic > maxTraffic || !planner.Settled(w.Snapshot) {
		w.t.Errorf("remove %s: want a settled cluster, max/mean at most %.2f and copied/ideal at most %.2f", name, balanced, maxTraffic)
	}
}

// Bounds of the fullest node over the mean. One that stands in for an evicted node has a fifth seat.
const balanced, standingIn = 1.10, 1.10 + 0.25

// Bounds of the bytes copied over the ideal, for several nodes at once, for one, and for failed ones.
const together, single, repair = 1.0 * 1.2, 1.75 * 1.2, 1.5

func TestScale(t *testing.T) {
	testenv.FullTier(t)
	const one, zone = 1.4, 1.8 // for removals; some seats of a zone are relayed, which copies them twice
	eachSize(t, func(t *testing.T, nodes int) {
		w := newWorld(t, nodes)
		t.Logf("%-14s max/mean %.3f  directory %d kB", "founded", w.MaxOverMean(), w.download()/1000)
		w.checkClientAdd()
		w.event("join 1", single, balanced, func() error {
			err, start := w.Add(1), time.Now()
			plan := planner.Next(w.Snapshot, w.Now)
			t.Logf("planned %d actions for one join in %v", len(plan), time.Since(start))
			return err
		})
		w.event("join 4", together, balanced, func() error { return w.Add(4) })
		w.event("drain 1", single, balanced, func() error { return w.Drain(nodes / 2) })
		w.loseAndRemove("1", one, []int{nodes / 3})
		w.event("join 4%", together, balanced, func() error { return w.Add(nodes / 25) })
		w.loseAndRemove("a zone", zone, w.zone("zone-1"))
	})
}

func TestRisk(t *testing.T) {
	c, err := New(Options{Nodes: 8, GroupSize: 4}, nil)
	must(t, err)
	for _, p := range []float64{0, 0.001, 0.3, 1} {
		var wantExpected, wantChance float64
		for faulty := range 1 << 8 {
			weight, broken := 1.0, 0.0
			for id := range 8 {
				weight *= []float64{1 - p, p}[faulty>>id&1]
			}
			for _, g := range c.Groups {
				if len(slices.DeleteFunc(slices.Clone(g.Seats.Nodes), func(id int) bool { return faulty>>id&1 == 0 })) > 1 {
					broken++
				}
			}
			wantExpected, wantChance = wantExpected+weight*broken, wantChance+weight*min(broken, 1)
		}
		if expected, chance := c.Risk(p); !(math.Abs(expected-wantExpected) < 1e-12 && math.Abs(chance-wantChance) < 1e-12) {
			t.Errorf("Risk(%v) = %v, %v; enumeration gives %v, %v", p, expected, chance, wantExpected, wantChance)
		}
	}
}
