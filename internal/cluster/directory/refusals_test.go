package directory_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// refusesAction is refuses for a plan, of which the head counts even a refused one.
func (f *fixture) refusesAction(reason string, a directory.Action) {
	f.t.Helper()
	f.publish()
	err := f.Apply(directory.Plan{a})
	if rows := f.publish().Rows; err == nil || !strings.Contains(err.Error(), reason) || len(rows) != 1 {
		f.t.Errorf("error %v and %d changed rows, want %q and only the head", err, len(rows), reason)
	}
}

func TestInvalidCommandsChangeNothing(t *testing.T) {
	f, target := newestFixture(t), directory.RestoreKeyspaces{Target: []byte("a"), Source: []byte("a")}
	for _, x := range []struct {
		reason  string
		command directory.Command
	}{
		{"has a capacity from 1", &directory.SetCapacity{Node: 1}},
		{"has a capacity from 1", &directory.SetCapacity{Node: 1, Units: directory.MaxUnits + 1}},
		{"must be on or off", &directory.Configure{Name: "rebalance", Value: "yes"}},
		{"must begin with its target", &directory.StageRestore{RestoreKeyspaces: target}},
		{"must begin with its target", &directory.StageRestore{RestoreKeyspaces: target, Keyspaces: []directory.ShardKey{directory.KeyOf([]byte("b"))}}},
	} {
		f.refuses(x.reason, func() error { return f.Run(x.command) })
	}
	f.refusesAction("there is no group 7", &directory.RetireGroup{Group: 7})
}

func TestUpgradeUnderWayHoldsOffAnotherAndOlderNodes(t *testing.T) {
	f := fixtureOfProtocol(t, protocol.V3)
	f.must(f.Run(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: protocol.V4}}))
	f.refuses("version 4 is under way", func() error { return f.Run(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: protocol.V5}}) })
	seat := &directory.SetMembers{Group: 1, Nodes: []int{1, 2, 3, 5}}
	f.refusesAction("node 5 cannot join group 1 until it runs a build", seat)
	f.SetSupport(f.Node(5))
	f.plans(seat)
}

func TestSplitNeedsAnOwnedShardAndNoBackup(t *testing.T) {
	f, shard := newestFixture(t), directory.KeyOf([]byte("a"))
	valid := directory.Split{{Key: shard, Levels: 1}}
	f.refusesAction("shards that group 1 owns", &directory.StartSplit{Group: 1, Split: valid})
	for _, x := range []directory.SplitShard{{Key: shard}, {Key: shard, Levels: 1, Delete: true}, {Key: shard, Levels: 1, Reset: true}} {
		f.refusesAction("a split halves shards", &directory.StartSplit{Split: directory.Split{x}})
	}
	f.Hold(1000)
	f.refusesAction("a backup is holding off", &directory.StartSplit{Split: valid})
	f.advanceTo(now + 1000)
	f.plans(&directory.StartSplit{Split: valid})
}

func TestOnlyTheRunningSplitIsCancelled(t *testing.T) {
	f := newestFixture(t)
	current := func() *directory.CancelSplit { return &directory.CancelSplit{Task: f.Group(0).Orders.Task.Number} }
	f.refusesAction("is not splitting", current())
	earlier := current()
	f.plans(&directory.StartSplit{Split: directory.Split{{Key: directory.KeyOf([]byte("a")), Levels: 1}}})
	f.refusesAction("is not splitting", earlier)
	f.plans(current())
	f.refusesAction("is not splitting", current())
}

func TestSuccessorIsNotFoundedWithARemovedNode(t *testing.T) {
	f := newestFixture(t).foundWith(func(f *directory.Founding) { f.Nodes = append(f.Nodes, identity(6)) })
	f.must(f.Run(lostTwo()))
	f.must(f.Run(&directory.SetNodeState{Nodes: []int{5}, State: directory.Removed}))
	a := f.attestation()
	f.must(f.attest(1, a)())
	if err := f.attest(2, a)(); err == nil || !strings.Contains(err.Error(), "node 5 has been removed") || f.Group(2) != nil {
		t.Errorf("got %v, and the successor is %+v", err, f.Group(2))
	}
}

func TestMisspeltRightIsRefused(t *testing.T) {
	if r, err := directory.ParseRights([]string{"read", "write"}); err != nil || r != directory.Write {
		t.Errorf("read and write are %v: %v", r, err)
	}
	if r, err := directory.ParseRights([]string{"write", "backups"}); err == nil || r != 0 {
		t.Errorf("write and backups are %v: %v", r, err)
	}
}

// Group 0 could not decode the proposal of such a quota.
func TestQuotaNeedsAPatternOfShortText(t *testing.T) {
	for _, pattern := range []string{"a\x00", strings.Repeat("a", codec.MaxText)} {
		if _, _, err := directory.ParseQuota(directory.QuotaSetting+pattern, "1MiB"); err == nil || !strings.Contains(err.Error(), "printable text") {
			t.Errorf("%.10q: got %v", pattern, err)
		}
	}
}

func TestUpgradeMustRaiseTheVersion(t *testing.T) {
	f := fixtureOfProtocol(t, protocol.V4)
	for _, version := range []int{protocol.V3, protocol.V4} {
		f.refuses("version 4 is already in force", func() error { return f.Run(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: version}}) })
	}
}

// No group could decode such a policy.
func TestPolicyRefusesAMalformedClient(t *testing.T) {
	for name, x := range map[string]struct {
		client directory.Client
		valid  bool
	}{
		"the longest name":    {directory.Client{Name: strings.Repeat("a", codec.MaxText)}, true},
		"a longer name":       {directory.Client{Name: strings.Repeat("a", codec.MaxText+1)}, false},
		"an unprintable name": {directory.Client{Name: "a\x1b"}, false},
		"too many patterns":   {directory.Client{Keyspaces: slices.Repeat([]string{"a"}, directory.MaxPatterns+1)}, false},
	} {
		p := directory.FirstPolicy(protocol.Newest)
		p.Put(x.client)
		if err := p.Check(); (err == nil) != x.valid || err != nil && !strings.Contains(err.Error(), "a client needs a printable name") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
