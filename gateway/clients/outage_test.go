package clients

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"

	"github.com/tagma-db/tagma/internal/test/testport"
)

// startEtcdPair runs a cluster of two, which loses its quorum with either member.
// It returns their addresses, and functions that stop and restart the second.
func startEtcdPair(t *testing.T, configure func(*embed.Config)) (addresses []string, stop, resume func()) {
	names, peers := []string{"a", "b"}, []string{testport.Address(t), testport.Address(t)}
	addresses = []string{testport.Address(t), testport.Address(t)}
	dir, members := t.TempDir(), make([]*embed.Etcd, 2)
	start := func(i int) {
		cfg := embed.NewConfig()
		cfg.Name, cfg.Dir, cfg.LogLevel, cfg.BcryptCost = names[i], filepath.Join(dir, names[i]), "fatal", 4
		cfg.InitialCluster = "a=http://" + peers[0] + ",b=http://" + peers[1]
		cfg.ListenClientUrls, cfg.ListenPeerUrls = []url.URL{{Scheme: "http", Host: addresses[i]}}, []url.URL{{Scheme: "http", Host: peers[i]}}
		cfg.AdvertiseClientUrls, cfg.AdvertisePeerUrls = cfg.ListenClientUrls, cfg.ListenPeerUrls
		if configure != nil {
			configure(cfg)
		}
		var err error
		members[i], err = embed.StartEtcd(cfg)
		check(t, err)
	}
	stopMember := func(i int) {
		if members[i] != nil {
			members[i].Server.HardStop() // without handing over leadership
			members[i].Close()
			members[i] = nil
		}
	}
	awaitReady := func() {
		for _, m := range members {
			select {
			case <-m.Server.ReadyNotify():
			case <-time.After(time.Minute):
				t.Fatal("etcd does not start")
			}
		}
	}
	t.Cleanup(func() { stopMember(0); stopMember(1) })
	start(0)
	start(1)
	awaitReady()
	return addresses, func() { stopMember(1) }, func() { start(1); awaitReady() }
}

// forEachTagma runs a subtest with a liar, and under `make heavy-etcd` one without.
func forEachTagma(t *testing.T, test func(t *testing.T, dir string, flags []string)) {
	for name, flags := range map[string][]string{"tagma": nil, "liar": liar} {
		if flags != nil || heavyPercent > 0 {
			t.Run(name, func(t *testing.T) { test(t, filepath.Join(t.TempDir(), "demo"), flags) })
		}
	}
}

func httpStatus(t *testing.T, method, address, path string) int {
	request, err := http.NewRequestWithContext(t.Context(), method, "http://"+address+path, nil)
	check(t, err)
	response, err := http.DefaultClient.Do(request)
	check(t, err)
	check(t, response.Body.Close())
	return response.StatusCode
}

// checkSnapshotImports imports a snapshot of an etcd into a new cluster and compares all keys.
func checkSnapshotImports(t *testing.T, etcd *clientv3.Client) {
	want, err := etcd.Get(t.Context(), "", clientv3.WithPrefix())
	check(t, err)
	snapshot, err := etcd.SnapshotWithVersion(t.Context())
	check(t, err)
	data, err := io.ReadAll(snapshot.Snapshot)
	check(t, err)
	file, tagma := filepath.Join(t.TempDir(), "etcd.db"), cli{filepath.Join(t.TempDir(), "demo")}
	check(t, os.WriteFile(file, data, 0o600))
	c := open(t, startTagmaIn(t, tagma.dir))
	tagma.expect(t, "", 0, "", "import", "etcd", "--snapshot", file, "--with-auth")
	source, err := etcd.AuthStatus(t.Context())
	if check(t, err); source.Enabled {
		_, err = c.Get(t.Context(), "k")
		wantError(t, err, "user name is empty")
		tagma.expect(t, "", 0, "", "auth", "disable", "--user", "root")
	}
	got, err := c.Get(t.Context(), "", clientv3.WithPrefix(), clientv3.WithRev(want.Header.Revision))
	check(t, err)
	if len(want.Kvs) == 0 || len(got.Kvs) != len(want.Kvs) {
		t.Fatalf("imported %d of %d keys", len(got.Kvs), len(want.Kvs))
	}
	for i, pair := range want.Kvs {
		if got.Kvs[i].String() != pair.String() {
			t.Errorf("imported %v, want %v", got.Kvs[i], pair)
		}
	}
}

func TestHeavyOutage(t *testing.T) {
	t.Run("etcd", func(t *testing.T) {
		t.Parallel()
		addresses, stop, resume := startEtcdPair(t, nil)
		surviveOutage(t, addresses[0], stop, resume)
		if heavyPercent > 0 {
			checkSnapshotImports(t, open(t, addresses[0]))
		}
	})
	forEachTagma(t, func(t *testing.T, dir string, flags []string) {
		t.Parallel()
		surviveOutage(t, startTagmaIn(t, dir, flags...), func() { pause(t, dir, 0); pause(t, dir, 1) }, func() {
			for id := range 2 {
				check(t, syscall.Kill(nodePID(t, dir, id), syscall.SIGCONT))
			}
		})
	})
}

// surviveOutage takes the quorum away for longer than a lease lives.
func surviveOutage(t *testing.T, address string, stop, resume func()) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	c, needsLeader := open(t, address), clientv3.WithRequireLeader(ctx)
	plain := c.Watch(ctx, "after", clientv3.WithRev(1))
	strict := c.Watch(needsLeader, "after")
	withKey, err := c.Grant(ctx, 10)
	check(t, err)
	put, err := c.Put(ctx, "leased", "v", clientv3.WithLease(withKey.ID))
	check(t, err)
	withoutKeys, err := c.Grant(ctx, 10)
	check(t, err)

	stop()
	began, outageEnd := time.Now(), time.After(12*time.Second)
	members, err := c.MemberList(ctx, clientv3.WithSerializable())
	if err != nil || len(members.Members) == 0 {
		t.Errorf("member list: %v, %v", members, err)
	}
	t.Logf("member list after %.1f s", time.Since(began).Seconds())
	ended := <-strict
	wantError(t, ended.Err(), "etcdserver: no leader")
	t.Logf("no leader after %.1f s", time.Since(began).Seconds())
	_, err = c.Put(needsLeader, "refused", "v")
	wantError(t, err, "etcdserver: no leader")
	s, err := c.Status(ctx, address)
	if err != nil || s.Leader != 0 || s.Header.Revision != put.Header.Revision || !slices.Contains(s.Errors, "etcdserver: no leader") {
		t.Errorf("status: %v, %v", s, err)
	}
	for path, want := range map[string]int{"/health": 503, "/health?serializable=true": 200, "/livez": 200, "/readyz?exclude=linearizable_read": 200} {
		if got := httpStatus(t, http.MethodGet, address, path); got != want {
			t.Errorf("%s: got %d, want %d", path, got, want)
		}
	}
	if got := httpStatus(t, http.MethodPost, address, "/v3beta/cluster/member/list"); got != http.StatusOK {
		t.Errorf("member list as JSON: %d", got)
	}

	<-outageEnd
	resume()
	began = time.Now()
	for poll := time.Tick(50 * time.Millisecond); httpStatus(t, http.MethodGet, address, "/health") != http.StatusOK; <-poll {
		check(t, ctx.Err())
	}
	t.Logf("healthy after %.1f s", time.Since(began).Seconds())
	for _, id := range []clientv3.LeaseID{withKey.ID, withoutKeys.ID} {
		_, err = c.KeepAliveOnce(ctx, id)
		check(t, err)
	}
	_, err = c.Put(needsLeader, "after", "v")
	check(t, err)
	if all, err := c.Get(ctx, "", clientv3.WithPrefix()); err != nil || len(all.Kvs) != 2 || all.Kvs[1].Lease != int64(withKey.ID) {
		t.Errorf("want the keys after and leased: %v, %v", all, err)
	}
	if r := <-plain; len(r.Events) != 1 {
		t.Errorf("a watch that needs no leader did not continue: %v", r.Err())
	}
}
