package directory_test

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func copyRate(value string) *directory.Configure {
	return &directory.Configure{Name: "copy-rate", Value: value}
}

func TestCopyRateIsUnknownToProtocol2(t *testing.T) {
	f := newFixture(t)
	f.refuses(`unknown setting "copy-rate"; the settings are view-timeout, max-txn-ops, max-request-bytes, keyspace-quota, rebalance, `+
		`balance-tolerance, probe-interval, evict-after, move-page-bytes and preferred-zone`, func() error { return f.Run(copyRate("1MiB")) })
}

func TestCopyRateValues(t *testing.T) {
	f, _ := movingFixture(t)
	for _, c := range []struct {
		text string
		want int64
	}{{"256KiB", 256 << 10}, {"0", 0}, {"5MB", 5e6}, {"0MiB", 0}, {"1TiB", 1 << 40}} {
		f.must(f.Run(copyRate(c.text)))
		f.publish()
		listed, again := f.source.Policy.List(), directory.FirstPolicy(protocol.V3)
		f.must(again.Set(listed[len(listed)-1].Name, listed[len(listed)-1].Value))
		if got := f.source.Policy.CopyRate; got != c.want || again.CopyRate != c.want {
			t.Errorf("%s became %d, and is listed as %d", c.text, got, again.CopyRate)
		}
	}
	for _, text := range []string{"255KiB", "1", "-1", "2TiB", "", "1MiB/s", "99999999999999999999"} {
		f.refuses("from 256KiB to 1TiB", func() error { return f.Run(copyRate(text)) })
	}
	if err := f.Run(&directory.Configure{Name: "copy"}); err == nil || !strings.Contains(err.Error(), "copy-rate and") {
		t.Errorf("the list of settings lacks copy-rate: %v", err)
	}
	p := f.Policy()
	if p.CopyRate = 1; codec.Decode(codec.Encode(p), new(directory.Policy)) == nil {
		t.Error("a rate below the minimum decodes")
	}
}

func TestLearnerDeadlineFollowsTheCopyRate(t *testing.T) {
	f, _ := movingFixture(t)
	f.must(f.Apply(directory.Plan{&directory.SetMembers{Group: 1, Nodes: []int{1, 2, 3, 5}}}))
	evictAfter := f.Policy().Settings.EvictAfter
	later := now + 50*evictAfter
	for _, c := range []struct {
		at   int64
		rate string
		want int64
	}{{now, "1GiB", now + evictAfter}, {now + 1, "256KiB", now + 100*evictAfter}, {later, "5MiB", later + 5*evictAfter}, {later + 1, "0", later + 1 + evictAfter}} {
		f.advanceTo(c.at)
		f.must(f.Run(copyRate(c.rate)))
		f.publish()
		if got := f.source.LearnerDeadline(f.Group(1)); got != c.want {
			t.Errorf("at %s the deadline is %d, want %d", c.rate, got, c.want)
		}
	}
}

func TestRecoveryAfterAnUpgradeKeepsTheCopyRate(t *testing.T) {
	old, _ := movingFixture(t)
	old.must(old.Run(copyRate("1MiB")))
	f := newFixture(t)
	if f.InheritUpgrade(old.Upgrade(), protocol.V3, old.CopyRate()); f.Policy().CopyRate != 1<<20 {
		t.Errorf("the recovered cluster has %+v", f.Policy())
	}
}

func TestLearnerDeadlineGrowsWithTheGroup(t *testing.T) {
	f, _ := movingFixture(t)
	f.must(f.Apply(directory.Plan{&directory.SetMembers{Group: 1, Nodes: []int{1, 2, 3, 5}}}))
	f.publish()
	for bytes, want := range map[int64]int64{1e6: f.Policy().Settings.EvictAfter, 16e9: 1e7, 16e11: 1e9} {
		f.source.Loads = directory.Loads{1: {Total: directory.Usage{Bytes: bytes}}}
		if got := f.source.LearnerDeadline(f.Group(1)) - now; got != want {
			t.Errorf("a learner of %d bytes has %d ms, want %d", bytes, got, want)
		}
	}
}
