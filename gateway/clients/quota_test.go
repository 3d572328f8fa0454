package clients

import (
	"errors"
	"fmt"
	"net/http"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
)

// A full quota raises NOSPACE, and etcd's recovery procedure ends it.
func TestQuotaAndAlarm(t *testing.T) {
	t.Parallel()
	const quota = 2 << 20
	setup := heavySetup{etcd: func(c *embed.Config) { c.QuotaBackendBytes = quota }, demo: []string{"--set", fmt.Sprint("keyspace-quota=", quota)}}
	runHeavy(t, setup, func(t *testing.T, s *heavyServer) {
		ctx := t.Context()
		expect := func(alarms, health int) {
			t.Helper()
			list, err := s.AlarmList(ctx)
			if check(t, err); len(list.Alarms) != alarms || alarms > 0 && list.Alarms[0].Alarm != pb.AlarmType_NOSPACE {
				t.Fatalf("alarms %v, want %d", list.Alarms, alarms)
			}
			if r := s.databaseStatus(t); len(r.Errors) != alarms || r.DbSizeQuota != quota {
				t.Errorf("Status has the errors %q and a quota of %d", r.Errors, r.DbSizeQuota)
			}
			r, err := http.Get("http://" + s.address + "/health")
			check(t, err)
			if check(t, r.Body.Close()); r.StatusCode != health {
				t.Errorf("/health: %s, want %d", r.Status, health)
			}
		}
		lease, err := s.Grant(ctx, 600)
		check(t, err)
		if written := s.fillQuota(t, quota); s.name != "etcd" && written != 2_100_000 {
			t.Errorf("the quota admitted %d bytes", written)
		}
		awaitSpace(t, "the missing alarm", 0, func() int64 { return int64(1 - len(s.databaseStatus(t).Errors)) })
		expect(1, http.StatusServiceUnavailable)
		_, put := s.Put(ctx, "a", "")
		_, txn := s.Txn(ctx).Then(clientv3.OpPut("a", "")).Commit()
		_, grant := s.Grant(ctx, 600)
		for i, err := range []error{put, txn, grant} {
			if !errors.Is(err, rpctypes.ErrNoSpace) {
				t.Errorf("write %d over the quota: %v", i, err)
			}
		}
		got, err := s.Get(ctx, "a")
		if check(t, err); got.Count != 0 {
			t.Error("a rejected put took effect")
		}
		_, err = s.KeepAliveOnce(ctx, lease.ID)
		check(t, err)
		if s.name != "etcd" {
			cli{s.dir}.expect(t, "", 1, "keyspace's quota", "put", "a", "1")
			cli{s.dir}.expect(t, "", 0, "OK", "put", "a", "1", "--keyspace", "other")
			cli{s.dir}.expect(t, "", 0, "bytes in use", "defrag")
		}

		deleted, err := s.Delete(ctx, "filler")
		check(t, err)
		_, err = s.Compact(ctx, deleted.Header.Revision, clientv3.WithCompactPhysical())
		check(t, err)
		_, err = s.Defragment(ctx, s.address)
		check(t, err)
		_, err = s.AlarmDisarm(ctx, &clientv3.AlarmMember{})
		check(t, err)
		expect(0, http.StatusOK)
		_, err = s.Put(ctx, "a", "")
		check(t, err)
	})
}
