package mix

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

const (
	founders       = 6 // nodes: the fewest with which one group can lose its quorum while another has all its members
	smallGroupSize = 4
	zonedGroupSize = 6
	accounts       = 200

	// Directories of a run.
	clustersDir  = "clusters"
	firstCluster = clustersDir + "/first"
	appDir       = "app"
)

func checkBinary(ctx context.Context, binary string) error {
	if err := exec.CommandContext(ctx, binary, "version").Run(); err != nil {
		return fmt.Errorf("%s version: %w; build it with `make build`, or name it with --binary", binary, err)
	}
	return nil
}

func (r *run) firstSite(ctx context.Context) (_ *site, err error) {
	if err := checkBinary(ctx, r.Binary); err != nil {
		return nil, err
	}
	if err := os.Mkdir(r.path(clustersDir), 0o700); err != nil {
		return nil, err
	}
	if r.has(FullDisk) || r.has(entryRestoreSteps) {
		if r.disk, err = inject.Mount(r.path(clustersDir), inject.RoomyBytes); err != nil {
			return nil, fmt.Errorf("%w; add --without %s", err, FullDisk)
		}
	}
	flags := []string{"--demo", "--group-size", fmt.Sprint(r.groupSize()), "--set", "probe-interval=2s",
		"--set", fmt.Sprint("table-history=", tableHistory.Seconds(), "s"), "--set", "move-page-bytes=16KiB"}
	if !r.has(entryZoneTour) { // which measures the pauses that the default gives
		flags = append(flags, "--set", "view-timeout=2s")
	}
	if r.zoned() {
		flags = append(flags, "--zones", strings.Join(zoneNames, ","))
	}
	if r.steadyLiar { // it is convicted, and must keep its seats
		flags = append(flags, "--set", "remove-liars=off")
	}
	var addresses []string
	for id := range r.nodes() {
		addresses = append(addresses, r.address(id))
	}
	if err := launch.Init(ctx, cmp.Or(r.FirstRelease, r.Binary), r.path(firstCluster), addresses, flags...); err != nil {
		return nil, err
	}
	if r.has(entryUpgrade) {
		if err := foundAtPreviousProtocol(r.path(firstCluster)); err != nil {
			return nil, err
		}
	}
	if err := copyDir(r.path(appDir), r.path(firstCluster, "client")); err != nil {
		return nil, err
	}
	r.lying.Store(r.steadyLiar)
	return r.openSite(firstCluster)
}

// address gives the nodes to the run's hosts in turn, which are consecutive loopback addresses.
func (r *run) address(n int) string {
	return fmt.Sprintf("%s.%d:%d", strings.TrimSuffix(r.host, ".1"), 1+n%r.hosts(), 7400+n)
}

// hosts returns 1 for a preset that sets its size, and for half of the seeds. The others have enough hosts
// for the groups to spread over: one to spare, or else two in each zone.
func (o *Options) hosts() int {
	switch {
	case o.nodeCount != 0 || source(o.Seed, "hosts").IntN(2) == 0:
		return 1
	case o.zoned():
		return zonedGroupSize
	}
	return smallGroupSize + 1
}

// populate creates the data, the keys and the first backup. Its calls wait instead of being repeated,
// so that none has an unknown outcome.
func (t *turn) populate(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Duration(t.Patience))
	defer cancel()
	if t.client, err = t.apps.Open(t.path(appDir)); err != nil {
		return err
	} else if t.runsQueue() {
		return t.fillQueues(ctx)
	}
	if err := t.apps.SetUp(ctx, t.client); err != nil {
		return err
	}
	if _, _, err := t.apps.Shop.Keyspace().Put(ctx, kv.Put{Key: []byte("ballast"), Value: make([]byte, quotaKiB<<10)}); err != nil {
		return err
	}
	if err := t.createAccess(ctx); err != nil {
		return err
	}
	for range 4 {
		if err := t.apps.WriteAll(ctx); err != nil {
			return err
		}
	}
	if err := t.Patience.Require(ctx, model.WayBack, "the first backup", func() error { return t.fullBackup(ctx) }); err != nil {
		return err
	}
	if t.onlyFlips {
		if err := t.writeBallast(ctx); err != nil {
			return err
		}
	}
	return t.apps.WriteAll(ctx) // a restore that would change nothing does nothing
}

func (r *run) closeClients() {
	r.apps.Close()
	if r.client != nil {
		r.client.Close()
	}
}
