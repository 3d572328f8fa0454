package route_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/governance"
)

func oneGroup() *client.Genesis {
	g := twoGroups()
	g.Nodes, g.Groups, g.Settings = g.Nodes[:4], nil, nil
	return g
}

// A new policy changes no row of group 1. Tools hear of it from the members, if need be through a coordinator.
func TestToolsAskGroupsForTheirPolicy(t *testing.T) {
	t.Parallel()
	c := startCluster(t, twoGroups())
	s := c.command(&directory.Configure{Name: "max-txn-ops", Value: "100"})
	if s.Groups[1].Status.Policy >= s.Policy.Number {
		t.Errorf("the directory records policy %d for group 1", s.Groups[1].Status.Policy)
	}
	o := c.Options
	o.Addresses = c.only(5)
	remote := testcluster.Admin(t, o)
	check(t, governance.Wait(deadline(t), remote, &directory.Configure{}, func(*directory.Snapshot, string) {}))
}

// Direct and coordinated clients write and watch while their keyspace moves.
func TestClientsFollowMoves(t *testing.T) {
	t.Parallel()
	c, name := startCluster(t, twoGroups()), keyspaceIn(0, "moving")
	direct := c.open(client.Options{Keyspace: name})
	relayed := c.open(client.Options{Keyspace: name, Addresses: c.only(5)})
	watchers := []*watcher{watch(t, direct), watch(t, relayed)}
	var count atomic.Int64
	var writers sync.WaitGroup
	defer writers.Wait()
	writing, stop := context.WithCancel(t.Context())
	defer stop()
	for _, x := range []*client.Client{direct, relayed} {
		writers.Go(func() {
			var longest time.Duration
			for pace := time.Tick(30 * time.Millisecond); writing.Err() == nil; <-pace {
				began := time.Now()
				if err := increment(t.Context(), x); err != nil {
					t.Error(err)
					return
				}
				count.Add(1)
				longest = max(longest, time.Since(began))
			}
			t.Logf("longest write: %v", longest)
		})
	}
	for _, to := range []uint64{1, 0, 1} {
		c.move(name, to)
	}
	stop()
	writers.Wait()
	wantCount(t, direct, count.Load())
	wantCount(t, relayed, count.Load())
	if ids := direct.ControlPlane().NodeIDs(); !slices.Equal(ids, []int{4, 5, 6, 7}) || len(direct.Suspects()) > 0 {
		t.Errorf("the owner has nodes %v; suspects %v", ids, direct.Suspects())
	}
	c.move(name, 0) // only the watches are open now
	check(t, increment(t.Context(), c.open(client.Options{Keyspace: name})))
	for _, w := range watchers {
		w.await(t, count.Load()+1)
	}
	for i := range 200 {
		writers.Go(func() {
			if err := increment(t.Context(), direct.Keyspace(fmt.Sprint("many", i))); err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()
	for i := range 200 {
		wantCount(t, direct.Keyspace(fmt.Sprint("many", i)), 1)
	}
}

// Clients sleep through 20 moves and changes of members, and wake while group 0 is down.
func TestSleepersFindTheirDataWithoutGroupZero(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	g := twoGroups()
	g.Nodes = g.Nodes[:spareNode]
	c, name := startCluster(t, g), keyspaceIn(0, "sleeper")
	sleeper := c.open(client.Options{Keyspace: name})
	check(t, increment(t.Context(), sleeper))
	for i := range uint64(19) {
		c.move(name, (i+1)%2)
	}
	c.command(&directory.Resize{Size: 5})
	dir := c.clientDir()
	testcluster.Await(t, func() error {
		s, err := c.admin.Directory(t.Context())
		if err != nil {
			return err
		}
		if len(s.Group(1).Seats.Nodes) != 5 || len(s.Group(0).Seats.Nodes) != 5 {
			return errors.New("the groups have not grown yet")
		}
		return nil
	})
	c.Stop(0, 1, 2, 3)

	check(t, increment(t.Context(), sleeper))
	fresh := c.open(client.Options{Dir: dir, Keyspace: name})
	wantCount(t, fresh, 2)
	fresh.Close()
	if latest, err := c.admin.Latest(t.Context()); err != nil || latest.Owner([]byte(name)).ID != 1 {
		t.Errorf("the directory without a quorum: %v", err)
	}
	c.Stop(4, 5, 6, 7)
	if group := c.open(client.Options{Dir: dir, Keyspace: name}).Config().Group; group != 1 {
		t.Errorf("the client directory remembers group %d", group)
	}
}

func TestReadOnlyDirectoryAfterAllKeysRotated(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startCluster(t, oneGroup())
	awake, dir := c.open(client.Options{}), c.clientDir()
	check(t, os.Chmod(dir, 0o500))
	t.Cleanup(func() { check(t, os.Chmod(dir, 0o700)) })
	for id := range 4 {
		check(t, increment(t.Context(), awake))
		c.rotate(id)
	}
	late := c.open(client.Options{Dir: dir})
	check(t, increment(t.Context(), late))
	wantCount(t, late, 5)
	check(t, late.ControlPlane().Await(deadline(t), func(m *placement.Configuration) bool { return m.Epoch == 4 }))
}

func TestTrustAge(t *testing.T) {
	t.Parallel()
	g := oneGroup()
	g.Created, g.Nodes = time.Now().Add(-48*time.Hour).UTC().Format(time.RFC3339), g.Nodes[:1]
	c := startCluster(t, g)
	day := client.Options{Dir: c.clientDir(), TrustAge: 24 * time.Hour}
	if _, err := client.Open(day); !errors.Is(err, client.ErrTrustExpired) {
		t.Fatalf("a genesis older than the trust age: %v", err)
	}
	check(t, increment(t.Context(), c.open(client.Options{Dir: day.Dir, TrustAge: 72 * time.Hour})))
	confirmed := filepath.Join(day.Dir, "confirmed")
	testcluster.Await(t, func() error { _, err := os.Stat(confirmed); return err })
	wantCount(t, c.open(day), 1)

	c.Stop(0)
	brief, err := client.Open(client.Options{Dir: day.Dir, TrustAge: 2 * time.Second})
	if err == nil { // on a slow machine it has expired already
		defer brief.Close()
		err = <-watch(t, brief).ended
	}
	if !errors.Is(err, client.ErrTrustExpired) {
		t.Errorf("without confirmations: %v", err)
	}
	check(t, os.WriteFile(confirmed, []byte("{"), 0o600))
	if _, err := client.Open(day); !errors.Is(err, client.ErrTrustExpired) {
		t.Errorf("a corrupt confirmation: %v", err)
	}
}
