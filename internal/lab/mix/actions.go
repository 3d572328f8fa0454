package mix

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/kv"
)

const (
	quotaKiB     = 128 // the shop is larger, and the bank's shards are too small to split at it
	bankQuota    = "quota:default/tables/bank/*"
	shopQuota    = "quota:shop*"
	maxSplits    = 4
	noShardLimit = "8GiB"
)

// layout is the output of `tagma group ls`.
type layout struct {
	GroupSize int `json:"group_size"`
	Settled   bool
	Groups    []health.Placement
}

// keyspaces is the output of `tagma keyspace ls`.
type keyspaces struct {
	Keyspaces []struct {
		Name                string
		Bytes               int64
		Deleting, Restoring bool
	}
}

func (t *turn) set(ctx context.Context, name, value string) error {
	return t.change(ctx, name, value, func() (string, error) {
		c, err := query[struct{ Settings map[string]string }](ctx, t, "config", "ls")
		return cmp.Or(c.Settings[name], "0"), err // a quota of 0 is not listed
	}, "config", "set", name, value)
}

func (t *turn) quota(ctx context.Context) error {
	name, limit := "keyspace-quota", fmt.Sprint(quotaKiB, "KiB")
	shared := t.random.IntN(3) > 0
	if shared {
		name, limit = pick(t.random, bankQuota, shopQuota), "1KiB"
	}
	err := t.set(ctx, name, limit)
	if err == nil && shared {
		err = t.await(ctx, "the verdict on the quota", func() bool {
			l, err := query[struct{ Quotas []struct{ Reached bool } }](ctx, t, "keyspace", "ls")
			return err == nil && slices.Contains(l.Quotas, struct{ Reached bool }{true})
		})
	}
	if err == nil {
		t.linger(ctx)
	} else if !t.mayBe(name, limit) {
		return err
	}
	return errors.Join(err, t.set(ctx, name, "0"))
}

// await gives the cluster some time to carry a change out, during which the entry counts as under way.
func (t *turn) await(ctx context.Context, what string, done func() bool) error {
	defer t.start()()
	for end := time.Now().Add(callTimeout); !done(); {
		if time.Now().After(end) || !async.Sleep(ctx, 2*time.Second) {
			return fmt.Errorf("%s is still to come", what)
		}
	}
	return nil
}

func (t *turn) awaitSettled(ctx context.Context) error {
	return t.await(ctx, "the end of the change", func() bool {
		l, err := query[layout](ctx, t, "group", "ls")
		return err == nil && l.Settled
	})
}

// split lowers the size limit of shards until a table's largest one has split.
func (t *turn) split(ctx context.Context) error {
	table := t.orDynamoTable(t.apps.Bank)
	before, err := table.Shards(ctx)
	if err != nil || len(before) >= t.shards()+maxSplits {
		return err
	}
	all, err := query[keyspaces](ctx, t, "keyspace", "ls")
	if err != nil {
		return err
	}
	var largest int64
	for _, k := range all.Keyspaces {
		if slices.Contains(before, k.Name) {
			largest = max(largest, k.Bytes)
		}
	}
	err = t.set(ctx, "shard-bytes", fmt.Sprint(max(4, largest*3/4>>10)|1, "KiB")) // an odd number is printed in this unit
	for rounds, waiting := 0, err == nil; waiting && rounds < 4; rounds++ {       // a restore or a backup holds splits off
		err = t.await(ctx, "a split", func() bool {
			now, err := table.Shards(ctx)
			return err == nil && len(now) > len(before)
		})
		waiting = err != nil
	}
	t.interruptible = false // with the limit left in place, the shards would multiply
	return errors.Join(t.countSuccess(eventSplit, err), t.set(ctx, "shard-bytes", noShardLimit))
}

func (t *turn) listNodes(ctx context.Context) ([]health.Node, error) {
	l, err := query[struct{ Nodes []health.Node }](ctx, t, "node", "ls")
	return l.Nodes, err
}

// startSpares starts the new nodes that the cluster has registered.
func (t *turn) startSpares(ctx context.Context) error {
	var l struct{ Nodes []health.Node }
	err := json.Unmarshal([]byte(t.tagma(ctx, "node", "ls").stdout), &l) // it answers without a quorum too
	for _, n := range l.Nodes {
		err = errors.Join(err, t.site.install(n))
	}
	return err
}

// register runs a command that makes a node's directory, and starts that node.
func (t *turn) register(ctx context.Context, args ...string) error {
	dir := filepath.Join(t.site.dir, t.unique("spare"))
	err := t.change(ctx, dir, present, func() (string, error) {
		key := keyIn(t.path(dir))
		if key == "" {
			return "", nil
		}
		nodes, err := t.listNodes(ctx)
		return presence(slices.ContainsFunc(nodes, func(n health.Node) bool { return n.Key == key })), err
	}, append(args, "--out", dir)...)
	t.site.addSpare(dir)
	return errors.Join(err, t.startSpares(ctx))
}

func (t *turn) addNode(ctx context.Context) error {
	args := []string{"node", "add", "--address", t.address(t.nodes())}
	if t.zoned() {
		args = append(args, "--zone", zoneOf(t.nodes()))
	}
	if err := t.register(ctx, args...); err != nil {
		return err
	}
	return t.awaitSettled(ctx)
}

func (t *turn) replace(ctx context.Context, n *node, flags ...string) error {
	t.site.replacing.Lock()
	defer t.site.replacing.Unlock()
	return t.register(ctx, append([]string{"node", "replace", n.String()}, flags...)...)
}

func (t *turn) replaceSuspect(ctx context.Context) error {
	if err := t.replace(ctx, t.taint()); err != nil {
		return err
	}
	return t.awaitSettled(ctx)
}

func (t *turn) drain(ctx context.Context) error {
	n := t.site.others(t.random)[0]
	draining := func() (string, error) {
		nodes, err := t.listNodes(ctx)
		if t.site.recovered.Load() {
			err = errors.New("a recovery changes the state of nodes too")
		}
		return presence(slices.ContainsFunc(nodes, func(x health.Node) bool { return x.ID == n.ID && x.State == "draining" })), err
	}
	fact := "the drain of node " + n.String()
	err := t.change(ctx, fact, present, draining, "node", "drain", n.String())
	if err == nil {
		t.linger(ctx)
	} else if !t.mayBe(fact, present) {
		return err
	}
	return errors.Join(err, t.change(ctx, fact, "", draining, "node", "drain", n.String(), "--undo"))
}

// rotate uses the suspect, because a node counts as faulty until its groups have its new key.
func (t *turn) rotate(ctx context.Context) error {
	n := t.taint()
	old := keyIn(n.Dir)
	defer t.start()()
	t.site.rotating.Lock()
	defer t.site.rotating.Unlock()
	if err := n.restart(nil, "--renew", "10s"); err != nil {
		return err
	}
	if t.interrupts() {
		t.linger(ctx)
		t.overlapped(entryInterrupt, t.name)
		return n.restart(nil)
	}
	return errors.Join(t.await(ctx, "a new key", func() bool { return keyIn(n.Dir) != old }), n.restart(nil))
}

func (t *turn) setGroupSize(ctx context.Context, size int) error {
	return t.change(ctx, "the group size", strconv.Itoa(size), func() (string, error) {
		l, err := query[layout](ctx, t, "group", "ls")
		return strconv.Itoa(l.GroupSize), err
	}, "group", "resize", strconv.Itoa(size))
}

func (t *turn) resize(ctx context.Context) error {
	groupSize := int(t.groupSize())
	err := t.setGroupSize(ctx, groupSize+1)
	if err == nil {
		t.linger(ctx)
	} else if !t.mayBe("the group size", strconv.Itoa(groupSize+1)) {
		return err
	}
	return errors.Join(err, t.setGroupSize(ctx, groupSize))
}

func (t *turn) changeTables(ctx context.Context) error {
	name := t.unique("table")
	opens := func() (string, error) {
		_, err := t.client.Table(ctx, name)
		if errors.Is(err, client.ErrNoTable) {
			return "", nil
		}
		return present, err
	}
	return errors.Join(t.change(ctx, name, present, opens, "table", "create", name, "--shards", "2"),
		t.change(ctx, name, "", opens, "table", "delete", name, "--yes"))
}

func (t *turn) dump(ctx context.Context) error {
	called := model.Now()
	r := t.operate(ctx, "dump", "--table", t.apps.Bank.Name)
	if r.code != 0 {
		return r.err()
	}
	var pairs []kv.KV
	for line := range strings.Lines(r.stdout) {
		var record struct{ Key, Value string }
		if err := json.Unmarshal([]byte(line), &record); err != nil {
			return model.Outcomes.Violated("a dump has the line %q: %v", line, err)
		}
		pairs = append(pairs, kv.KV{Key: []byte(record.Key), Value: []byte(record.Value), Version: 1}) // it has no versions
	}
	return t.apps.Judge(t.apps.Bank, pairs, model.Since(called), 0)
}
