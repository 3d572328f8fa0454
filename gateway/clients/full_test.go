package clients

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/node"
)

// smallDisk is the real one, said to have 1000 MiB, and so many free.
type smallDisk struct {
	storage.FS
	mu      sync.Mutex
	free    uint64         // MiB
	polls   map[string]int // by directory, since free changed
	settled chan struct{}
}

func (d *smallDisk) GetDiskUsage(dir string) (vfs.DiskUsage, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.polls != nil && strings.HasPrefix(filepath.Base(dir), "node-") {
		if d.polls[dir]++; d.polls[dir] == 2 { // the node has acted on its first poll
			d.settled <- struct{}{}
		}
	}
	return vfs.DiskUsage{AvailBytes: d.free << 20, TotalBytes: 1000 << 20}, nil
}

// setFree changes the free space and waits until all four nodes know. While only some do,
// one write may be refused and the next accepted. Idle nodes do not poll, so it keeps them busy.
func (d *smallDisk) setFree(t *testing.T, conn *grpc.ClientConn, free uint64) {
	settled := make(chan struct{}, 4)
	d.mu.Lock()
	d.free, d.polls, d.settled = free, map[string]int{}, settled
	d.mu.Unlock()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for poll := time.Tick(50 * time.Millisecond); len(settled) < cap(settled); <-poll {
		pb.NewKVClient(conn).DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("none")}) // ordered even if it is refused
		check(t, ctx.Err())
	}
}

// startOn runs a cluster and its gateway within this process, all on one disk.
func startOn(t *testing.T, disk storage.FS) (address string) {
	cluster := testcluster.Start(t, testcluster.Genesis(4), node.Options{FS: disk})
	c := testcluster.Connect(t, client.Options{Dir: cluster.Dir, Timeout: gateway.Timeout})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	g, err := gateway.New(gateway.Options{Client: c, Advertise: "http://" + l.Addr().String()})
	check(t, err)
	go g.Serve(l)
	t.Cleanup(g.Close)
	return l.Addr().String()
}

// TestAlarm: etcd's tools see that the disks are full, for as long as they are.
func TestAlarm(t *testing.T) {
	disk := &smallDisk{FS: storage.Disk(), free: 900}
	address := startOn(t, disk)
	c := open(t, address)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	healthy := func(path string) string {
		answer, err := http.Get("http://" + address + path)
		check(t, err)
		defer answer.Body.Close()
		text, err := io.ReadAll(answer.Body)
		check(t, err)
		return fmt.Sprint(answer.StatusCode, " ", strings.TrimSpace(string(text)))
	}
	const good, bad = `200 {"health":"true","reason":""}`, `503 {"health":"false","reason":"ALARM NOSPACE"}`
	for _, now := range []struct {
		free           uint64
		alarms         int
		health, refuse string
	}{{900, 0, good, ""}, {100, 1, bad, noSpace}, {900, 0, good, ""}} {
		disk.setFree(t, c.ActiveConnection(), now.free)
		for listed := -1; listed != now.alarms; { // replicas look now and then
			r, err := c.AlarmList(ctx)
			check(t, err)
			listed = len(r.Alarms)
		}
		if _, err := c.Put(ctx, "a", ""); err != nil && (now.refuse == "" || !strings.Contains(err.Error(), now.refuse)) || err == nil && now.refuse != "" {
			t.Errorf("%d MiB free, a put: %v", now.free, err)
		}
		for _, other := range []*pb.AlarmRequest{{Alarm: pb.AlarmType_CORRUPT}, {Action: pb.AlarmRequest_DEACTIVATE}} {
			r, err := pb.NewMaintenanceClient(c.ActiveConnection()).Alarm(ctx, other)
			if check(t, err); len(r.Alarms) > 0 {
				t.Errorf("%v lists %v", other, r.Alarms)
			}
		}
		status, err := c.Status(ctx, address)
		if check(t, err); len(status.Errors) != now.alarms {
			t.Errorf("%d MiB free, the status says %q", now.free, status.Errors)
		}
		for path, want := range map[string]string{"/health": now.health, "/health?exclude=NOSPACE": good, "/readyz": "200 ok"} {
			if got := healthy(path); got != want {
				t.Errorf("%d MiB free, %s: %s", now.free, path, got)
			}
		}
	}
}
