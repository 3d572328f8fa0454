package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// learnerInterval is short, because etcd copies a million keys in about two seconds.
const learnerInterval = 50 * time.Millisecond

// addEtcdMember measures until a new learner has applied what the leader had at its start, and then removes it.
func (v *volumeRun) addEtcdMember(ctx context.Context, c *copyRun) error {
	addresses, err := v.lab.addresses(2)
	if err != nil {
		return err
	}
	leader, dir, endpoint, peer := v.store.(*etcdStore)[0], v.lab.newDir(), "http://"+addresses[0], "http://"+addresses[1]
	var id uint64
	var others []string // the endpoints of the members
	cluster := []string{"new=" + peer}
	if err := await(ctx, func(ctx context.Context) error { // etcd refuses while its members have been connected only briefly
		added, err := leader.MemberAddAsLearner(ctx, []string{peer})
		if err != nil {
			return err
		}
		id = added.Member.ID
		for _, m := range added.Members {
			if m.ID != id {
				cluster = append(cluster, m.Name+"="+m.PeerURLs[0])
				others = append(others, m.ClientURLs[0])
			}
		}
		return nil
	}); err != nil {
		return err
	}
	if err := v.lab.awaitEtcdMembers(ctx, others); err != nil {
		return err
	}
	goal, err := leader.Status(ctx, v.endpoint)
	if err != nil {
		return err
	}
	member, err := v.lab.startOn(nil, []string{v.lab.etcdBinary, "--name", "new", "--data-dir", dir, "--listen-client-urls", endpoint,
		"--advertise-client-urls", endpoint, "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
		"--initial-cluster", strings.Join(cluster, ","), "--initial-cluster-state", "existing", "--quota-backend-bytes", fmt.Sprint(etcdQuotaBytes)})
	if err != nil {
		return err
	}
	err = c.measure(ctx, func(ctx context.Context) error {
		err := poll(ctx, learnerInterval, func() (bool, error) {
			asking, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			status, err := leader.Status(asking, endpoint)
			return member.Exited() || (err == nil && status.Header.Revision >= goal.Header.Revision), nil
		})
		used, costErr := costOf(member.Pid())
		c.others = append(c.others, used)
		return errors.Join(err, costErr)
	})
	member.Kill()
	_, removeErr := leader.MemberRemove(ctx, id)
	return errors.Join(err, removeErr, os.RemoveAll(dir))
}

// awaitEtcdMembers returns once each endpoint has applied every change of membership so far, because its list is linearizable.
// A new member asks any one of them for the members, and exits if the answer lacks itself.
func (l *lab) awaitEtcdMembers(ctx context.Context, endpoints []string) error {
	for _, endpoint := range endpoints {
		member, err := l.dialEtcd(endpoint)
		if err != nil {
			return err
		}
		if _, err := member.MemberList(ctx); err != nil {
			return err
		}
	}
	return nil
}

// backupPath is outside the system's directory, whose files count as its disk use.
func (v *volumeRun) backupPath() string { return filepath.Join(v.lab.dir, "backup") }

func (v *volumeRun) saveEtcdSnapshot(ctx context.Context, c *copyRun) error {
	file, err := os.Create(v.backupPath())
	if err != nil {
		return err
	}
	return errors.Join(c.measure(ctx, func(ctx context.Context) error {
		stream, err := v.store.(*etcdStore)[0].SnapshotWithVersion(ctx)
		if err != nil {
			return err
		}
		_, err = io.Copy(file, stream.Snapshot)
		return errors.Join(err, stream.Snapshot.Close(), file.Sync())
	}), file.Close())
}

func (v *volumeRun) restoreEtcdSnapshot(ctx context.Context, c *copyRun) error {
	dir := v.lab.newDir()
	return errors.Join(c.measureCommand(ctx, v.lab.etcdutlBinary, "snapshot", "restore", v.backupPath(), "--data-dir", dir), os.RemoveAll(dir))
}
