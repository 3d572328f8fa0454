package clients

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// TestForget: two gateways forget old history, and nothing else. Where access rules do not let
// them, they say so.
func TestForget(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "demo")
	c := open(t, startTagmaIn(t, dir))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, value := range []string{"1", "2"} {
		_, err := c.Put(ctx, "a", value)
		check(t, err)
	}
	startGateway(t, dir, "--auto-compaction-retention", "2s")
	_, _, said := hearGateway(t, dir, "--auto-compaction-retention", "1s")
	err := error(nil)
	for err == nil {
		_, err = c.Get(ctx, "a", clientv3.WithRev(2))
	}
	if !errors.Is(err, rpctypes.ErrCompacted) {
		t.Fatal(err)
	}
	r, err := c.Get(ctx, "a")
	if check(t, err); string(r.Kvs[0].Value) != "2" {
		t.Errorf("a is %s", r.Kvs[0].Value)
	}
	_, err = c.UserAdd(ctx, "root", "root")
	check(t, err)
	_, err = c.UserGrantRole(ctx, "root", "root")
	check(t, err)
	_, err = c.AuthEnable(ctx)
	check(t, err)
	if line := said.Next(); !strings.Contains(line, "auto-compaction failed: ") || !strings.Contains(line, "--user") {
		t.Errorf("the gateway says %q", line)
	}
}
