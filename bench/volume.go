package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/tagma-db/tagma/internal/base/memory"
)

const (
	etcdQuotaBytes = 8 << 30
	etcdMaxBytes   = 7 << 30 // leaves room for overwrites
	// spaceFactor is about the disk use of a Tagma node for each byte of small keys and values.
	spaceFactor = 6
)

// growth is the volume workload with fixed choices: it inserts into single nodes, and checks the keys after a crash.
func growth(ctx context.Context, o options, l *lab) (*report, error) {
	o.volume = volumeOptions{systems: words{"etcd", "tagma"}, nodes: 1, value: valueSize, maxDiskGB: math.Inf(1),
		phases: untimedPhases("insert", "restart", "count", "verify")}
	return volume(ctx, o, l)
}

// volume takes one large store after the other through the phases.
func volume(ctx context.Context, o options, l *lab) (*report, error) {
	budget, err := memory.Resolve(o.volume.memory)
	if err != nil {
		return nil, err
	}
	results := &volumeResults{report: report{xLabel: "million keys", yLabel: "CPU µs per insert"}}
	for _, v := range volumeRuns(volumeRun{o: o, lab: l, results: results, budget: budget}) {
		if err = errors.Join(v.run(ctx), l.saveLogs(o, "volume/"+v.name)); err == nil {
			err = l.clear()
		}
		if err != nil {
			err = fmt.Errorf("%s: %w", v.name, err)
			break
		}
	}
	results.print()
	if err == nil && o.volume.check && len(results.violations) > 0 {
		err = fmt.Errorf("-check failed: %s", strings.Join(results.violations, "; "))
	}
	if err != nil { // what a long run has measured is worth keeping
		err = errors.Join(err, results.write(o.outFile("volume")))
	}
	return &results.report, err
}

// volumeRun is one system's way through the phases.
type volumeRun struct {
	*system
	o            options
	lab          *lab
	results      *volumeResults
	budget       memory.Budget
	launch       func(*volumeRun, context.Context) error
	bounded      bool // the bounds of -check apply
	targetKeys   int
	maxDiskBytes float64
	data         dataset
	bystander    bystander
	build        variant // of Tagma; zero for the other systems
}

// volumeRuns returns a copy of base for each chosen system.
func volumeRuns(base volumeRun) (runs []*volumeRun) {
	o := base.o
	add := func(kind, name string, launch func(*volumeRun, context.Context) error) *volumeRun {
		v := base
		v.system = &system{name: name, dir: filepath.Join(cmp.Or(o.volume.dir, v.lab.dir), strings.ReplaceAll(strings.ToLower(name), " ", "-"))}
		v.launch, v.targetKeys, v.maxDiskBytes = launch, o.keys, o.volume.maxDiskGB*1e9
		if slices.Contains(o.volume.systems, kind) {
			runs = append(runs, &v)
		}
		return &v
	}
	add("pebble", "Pebble", (*volumeRun).launchPebble)
	add("etcd", "etcd", (*volumeRun).launchEtcd)
	for i, build := range o.variants() {
		v := add("tagma", build.name, func(v *volumeRun, ctx context.Context) error { return v.launchTagma(ctx, build) })
		if i == 0 {
			v.bounded, v.targetKeys = true, max(o.keys, o.maxKeys)
		}
	}
	return runs
}

func (v *volumeRun) launchPebble(context.Context) error {
	err := v.lab.openPebble(v.system)
	v.bystander = bystander{store: v.store}
	return err
}

func (v *volumeRun) launchEtcd(ctx context.Context) error {
	members := min(v.o.volume.nodes, 3) // which tolerate as many faults
	v.maxDiskBytes = min(v.maxDiskBytes, float64(members)*etcdMaxBytes)
	endpoints, err := v.lab.launchEtcd(v.system, members, "--quota-backend-bytes", fmt.Sprint(etcdQuotaBytes))
	if err == nil {
		err = v.lab.connectLeader(ctx, v.system, endpoints)
	}
	v.bystander = bystander{store: v.store}
	return err
}

func (v *volumeRun) launchTagma(ctx context.Context, build variant) error {
	build.moreClients = 1
	if v.o.volume.memory > 0 {
		build.startFlags = []string{"--memory", v.o.fleet.memory}
	}
	v.build = build
	if err := v.lab.launchTagma(ctx, v.system, build, v.o.volume.nodes); err != nil {
		return err
	}
	for id, node := range v.monitors {
		server := v.servers[id]
		log.Printf("%s: node %d has the process ID %d, and profiles at http://%s/debug/pprof/", v.name, id, server.Pid(), node.address)
		if err := await(ctx, func(ctx context.Context) error {
			if server.Exited() {
				return nil
			}
			return node.ready(ctx)
		}); err != nil {
			return err
		}
		if server.Exited() {
			return fmt.Errorf("node %d has ended with %v", id, server.Cmd.ProcessState)
		}
	}
	other, err := v.lab.dialTagma(filepath.Join(v.dir, "client-1"))
	if err != nil {
		return err
	}
	v.bystander = bystander{tagmaKeys{other}, other}
	if v.o.volume.shards > 0 {
		return v.connectTable(ctx)
	}
	return v.lab.connectTagma(ctx, v.system, v.dir)
}

// start kills the servers that run, starts them on the same ports, and waits until a put succeeds.
func (v *volumeRun) start(ctx context.Context) error {
	v.lab.stop()
	v.lab.ports, v.servers, v.monitors = 0, nil, nil
	if err := v.launch(v, ctx); err != nil {
		return err
	}
	return await(ctx, func(ctx context.Context) error { return v.store.put(ctx, 0, lightPair) })
}

// stop lets the servers save their state, and kills one that hangs.
func (v *volumeRun) stop() error {
	return parallel(len(v.servers), func(id int) error {
		defer time.AfterFunc(patience, v.servers[id].Kill).Stop()
		if err := v.servers[id].Stop(syscall.SIGTERM); len(v.monitors) > 0 { // etcd ends by raising the signal again
			return err
		}
		return nil
	})
}

func (v *volumeRun) dataFile() string { return v.dir + ".json" }

func (v *volumeRun) run(ctx context.Context) (err error) {
	if v.data, err = loadDataset(v.dataFile(), v.o.volume); err != nil {
		return err
	}
	if err := cmp.Or(os.MkdirAll(filepath.Dir(v.dir), 0o755), v.checkSpace()); err != nil {
		return err
	}
	log.Printf("%s: the store is in %s, and the logs are in %s", v.name, v.dir, v.lab.dir)
	if err := v.timed(fmt.Sprintf("start with %d keys", v.data.Keys), func() error { return v.start(ctx) }); err != nil {
		return err
	}
	if len(v.monitors) > 0 {
		v.note("memory budget of a node, MiB", float64(v.budget)/mib)
	}
	for i, phase := range v.o.volume.phases {
		if err := errors.Join(v.runPhase(ctx, i+1, phase), v.data.save(v.dataFile())); err != nil {
			return fmt.Errorf("%s: %w", phase.name, err)
		}
	}
	if len(v.servers) == 0 {
		return nil
	}
	return v.timed("stop on SIGTERM", v.stop)
}

// checkSpace fails if the keys that are still to be inserted are unlikely to fit.
func (v *volumeRun) checkSpace() error {
	keyBytes := spaceFactor*(len(keyOf(0))+valueSize) + 2*max(v.data.ValueBytes-valueSize, 0)
	needed := float64(minFreeBytes)
	if slices.ContainsFunc(v.o.volume.phases, func(p volumePhase) bool { return p.name == "fill" || p == volumePhase{name: "insert"} }) {
		needed += min(float64(max(v.targetKeys-v.data.Keys, 0)*v.data.Nodes*keyBytes), v.maxDiskBytes)
	}
	free, err := freeBytes(filepath.Dir(v.dir))
	if err == nil && free < needed {
		err = fmt.Errorf("%s needs about %.1f GB, and %.1f are free; lower -keys or -max-disk, or choose another -dir", v.dir, needed/1e9, free/1e9)
	}
	return err
}

// note reports a single figure.
func (v *volumeRun) note(name string, value float64) {
	log.Printf("%s: %s: %.2f", v.name, name, value)
	v.results.singles = append(v.results.singles, figure{v.name + ": " + name, value})
}

func (v *volumeRun) violate(phase, text string) {
	if v.bounded {
		log.Printf("%s: %s: violation: %s", v.name, phase, text)
		v.results.violations = append(v.results.violations, phase+": "+text)
	}
}

// timed reports the seconds that do takes.
func (v *volumeRun) timed(name string, do func() error) error {
	began := time.Now()
	stop := repeat(context.Background(), progressInterval, func() error {
		if took := time.Since(began); took >= progressInterval {
			log.Printf("%s: %s: %.0f s so far", v.name, name, took.Seconds())
		}
		return nil
	})
	if err := errors.Join(do(), stop()); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	v.note(name+", seconds", time.Since(began).Seconds())
	return nil
}
