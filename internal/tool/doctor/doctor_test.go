package doctor

import (
	"fmt"
	"math"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// problems lists a report's problems, one on each line.
func problems(r Report) (text string) {
	for _, c := range r.Checks {
		for _, f := range c.Findings {
			if f.Severity == Problem {
				text += fmt.Sprintf("%s: %s => %s\n", c.Name, f.Text, f.Fix)
			}
		}
	}
	return text
}

type almostFull struct{ vfs.FS }

func (almostFull) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: 7 << 30, TotalBytes: 100 << 30}, nil
}

// neglectedCluster is a year old, has two nodes in one zone, and node 3
// is down. Node 1 is short of disk space, and node 2 syncs slowly once it has started.
func neglectedCluster(t *testing.T, syncTime time.Duration) client.Options {
	g := testcluster.Genesis(4)
	g.Created, g.Renewal, g.Operators = time.Now().Add(-365*24*time.Hour).Format(time.RFC3339), true, nil
	for id, zone := range []string{"east", "east", "west", "north"} {
		g.Nodes[id].Zone = zone
	}
	c := testcluster.Create(t, g)
	var started atomic.Bool
	defer started.Store(true)
	slow := errorfs.Wrap(storage.Disk(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if started.Load() && (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData) {
			<-time.After(syncTime)
		}
		return nil
	}))
	for id, disk := range []vfs.FS{storage.Disk(), almostFull{storage.Disk()}, slow} {
		c.Start(id, node.Options{FS: disk})
	}
	return c.Options
}

func TestPlantedFaultsAreNamed(t *testing.T) {
	limits := DefaultLimits()
	limits.Revisions = 5
	o := neglectedCluster(t, limits.SyncTime+10*time.Millisecond)
	c := testcluster.Connect(t, o)
	for range 9 {
		_, _, err := c.Put(t.Context(), kv.Put{Key: []byte("k")})
		check(t, err)
	}
	check(t, c.Compact(t.Context(), 3))
	conn := testcluster.Admin(t, o)
	testcluster.Await(t, func() error { // on a busy machine, a node may miss a probe
		s, _, err := conn.View(t.Context())
		check(t, err)
		facts := Collect(t.Context(), Source{Conn: conn, Directory: s, Client: c, Keyspace: client.DefaultKeyspace, Timeout: o.Timeout})
		if v := facts.Vitals[0]; v != nil {
			v.ClockMillis += 3000 // nodes in one process share a clock
		}
		if links := facts.Traffic[1].Links; len(links) != 5 || links[0].Peer != control.Clients || links[0].In.BytesPerSecond == 0 {
			return fmt.Errorf("node 1 reports the traffic %+v", links)
		}
		got := problems(Diagnose(facts, limits, "my shop"))
		for _, want := range []string{
			`reachability: node 3 at .* is down.* => tagma start`,
			`clock skew: the clock of node 0 is .* ahead of .* => timedatectl`,
			`disk space: node 1 has 7.0 GiB \(7%\).* => tagma defrag`,
			`sync time: node 2 takes .* => iostat .* node 2`,
			`key age: the key of nodes 0, 1, 2 and 3 is up to 365 days old => .* --renew`,
			`history: keyspace "default" has 7 uncompacted revisions => tagma compaction 10 --keyspace=default`,
			`placement: zone "east" .* => tagma group resize 6`,
			`placement: host "127.0.0.1"`,
		} {
			if !regexp.MustCompile(want).MatchString(got) {
				return fmt.Errorf("no problem matches %s:\n%s", want, got)
			}
		}
		return nil
	})
}

func healthyFacts() Facts {
	now := time.UnixMilli(1 << 40)
	f, g := Facts{Time: now, Vitals: health.VitalsByNode{}}, health.Group{N: 4, F: 1, Quorum: 3, Protocol: client.NewestProtocol()}
	for id := range 4 {
		f.Status.Nodes = append(f.Status.Nodes, health.Node{ID: id, Address: fmt.Sprintf("host%d:7400", id), Organisation: "shop", Groups: []uint64{0}})
		g.Replicas = append(g.Replicas, health.Replica{ID: id, Verdict: health.OK, KeySince: now.Format(time.RFC3339), Supported: g.Protocol})
		f.Vitals[id] = &health.Vitals{Vitals: control.Vitals{Build: "v2", ClockMillis: now.UnixMilli(), DiskBytes: 100, DiskFreeBytes: 50}, Asked: now, Answered: now}
	}
	f.Status.Groups = []health.Group{g}
	return f
}

// runMachine puts machine version 1 in force, and gives each node a program with versions up to its number.
func (f *Facts) runMachine(newest ...int) {
	g := &f.Status.Groups[0]
	g.MachineVersion = 1
	for id, version := range newest {
		g.Replicas[id].MachineVersions.Oldest, g.Replicas[id].MachineVersions.Newest = 1, version
	}
}

func TestOnlyTheFaultIsBlamed(t *testing.T) {
	for want, plant := range map[string]func(f *Facts, replicas []health.Replica){
		"": func(f *Facts, _ []health.Replica) { f.Vitals[1].Answered = f.Time.Add(time.Minute) },
		"clock skew: the clock of node 1 is 1.999s behind.*\n": func(f *Facts, _ []health.Replica) { f.Vitals[1].ClockMillis -= 2000 },
		"clock skew: the clock of node 2 .* ahead.*\n":         func(f *Facts, _ []health.Replica) { f.Vitals[2].ClockMillis = math.MaxInt64 },
		"versions: the cluster runs machine version 1, and its nodes support version 2 => tagma upgrade  # .*\n": func(f *Facts, _ []health.Replica) {
			f.runMachine(2, 2, 2, 3)
		},
		"versions: the upgrade to machine version 2 waits .* on node 3 => .*\n": func(f *Facts, _ []health.Replica) {
			f.runMachine(2, 2, 2, 1)
			f.PendingMachine = 2
		},
		"disk space: node 1 .* rejects writes => tagma keyspace ls .*\n": func(f *Facts, _ []health.Replica) {
			for _, v := range f.Vitals {
				v.CustomMachine = true
			}
			f.Vitals[1].DiskBytes, f.Vitals[1].DiskFull = 1<<30, true
		},
		"disk space: copies wait .* node 1 lacks 2.0 MiB => tagma node add .*\n": func(f *Facts, _ []health.Replica) {
			f.Status.Shortages = health.Shortages{{Node: 1, MissingBytes: 2 << 20}}
		},
		"disk space: node 2 .* rejects writes => tagma node drain 4 --undo .*\n": func(f *Facts, _ []health.Replica) {
			f.Status.Undo, f.Vitals[2].DiskFull = []string{"node drain 4 --undo"}, true
		},
		"clock skew: the clock of this host is 2s behind.*\n": func(f *Facts, _ []health.Replica) {
			for _, v := range f.Vitals {
				v.ClockMillis += 2000
			}
		},
		"disk space: node 3 .* rejects writes.*\n":                                     func(f *Facts, _ []health.Replica) { f.Vitals[3].DiskFull = true },
		`versions: .*"v3" on nodes \[0\].*\n`:                                          func(f *Facts, _ []health.Replica) { f.Vitals[0].Build = "v3" },
		"versions: .* node 1 supports only protocol 1.*\n":                             func(_ *Facts, r []health.Replica) { r[1].Supported = 1 },
		"replicas: node 2 is lying.* => tagma evidence export incident-node-2  # .*\n": func(_ *Facts, r []health.Replica) { r[2].Verdict = health.Lying },
		"(reachability: .*\n){2}replicas: group 0 has no quorum.*\n":                   func(_ *Facts, r []health.Replica) { r[0].Verdict, r[1].Verdict = health.Down, health.Silent },
		"reachability: node 3 .*\nreplicas: group 0 has no quorum.*\nreplicas: node 2 is lying.*leave it off.*\n": func(_ *Facts, r []health.Replica) {
			r[2].Verdict, r[2].Absent, r[3].Verdict = health.Lying, true, health.Down
		},
		"reachability: the replicas of node 2 did not answer in time.* => tagma doctor --timeout.*\n": func(_ *Facts, r []health.Replica) {
			r[2].Verdict, r[2].Absent = health.Down, true
		},
		"reachability: node 4 .*\n": func(f *Facts, _ []health.Replica) {
			f.Status.Nodes = append(f.Status.Nodes, health.Node{ID: 4, Organisation: "shop"})
		},
		"reachability: node 1 .* destroyed => tagma node replace 1 .*\n": func(f *Facts, r []health.Replica) {
			f.Status.Nodes[1].Destroyed, r[1].Verdict = true, health.Down
		},
		"reachability: node 4 .* destroyed => tagma node replace 4 .*\n": func(f *Facts, _ []health.Replica) {
			f.Status.Nodes = append(f.Status.Nodes, health.Node{ID: 4, Organisation: "shop", Destroyed: true})
		},
		"replicas: group 1 is condemned.* => tagma recover\n": func(f *Facts, _ []health.Replica) {
			f.Status.Groups = append(f.Status.Groups, health.Group{Group: 1, Condemned: true, Replicas: []health.Replica{{Verdict: health.Silent}}})
		},
		`placement: organisation "shop".*\n`: func(f *Facts, _ []health.Replica) { f.Status.Nodes[0].Organisation = "bank" },
	} {
		f := healthyFacts()
		plant(&f, f.Status.Groups[0].Replicas)
		if got := problems(Diagnose(f, DefaultLimits(), "")); !regexp.MustCompile("^" + want + "$").MatchString(got) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
