package directory_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func TestQuotaSettings(t *testing.T) {
	f, _ := movingFixture(t)
	set := func(pattern, size string) error {
		return f.Run(&directory.Configure{Name: directory.QuotaSetting + pattern, Value: size})
	}
	expect := func(want ...directory.Quota) {
		t.Helper()
		f.publish()
		if got := f.source.Policy.Quotas; !slices.Equal(got, want) || !slices.Equal(f.Policy().Quotas, want) {
			t.Fatalf("a copy has the quotas %v, and the directory %v; want %v", got, f.Policy().Quotas, want)
		}
	}
	f.refuses("unknown setting", func() error { return set("*", "1") })
	f.must(f.Run(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: protocol.V4}}))
	f.Activate()
	f.refuses("one final *", func() error { return set("", "1") })
	f.refuses("one final *", func() error { return set("a*b", "1") })
	f.refuses("whole number", func() error { return set("a", "-1") })
	f.must(set("*", "9"))
	f.SetVerdict(f.Policy().Number, []byte{1})
	expect(directory.Quota{Pattern: "*", Bytes: 9})
	f.SetVerdict(f.Policy().Number+1, []byte{1})
	f.must(set("*", "8"))
	expect(directory.Quota{Pattern: "*", Bytes: 8, Reached: true})
	f.must(f.Run(copyRate("1MiB")))
	expect(directory.Quota{Pattern: "*", Bytes: 8, Reached: true})
	f.must(set("*", "10"))
	expect(directory.Quota{Pattern: "*", Bytes: 10})
	f.must(set("*", "0"))
	expect()

	var all directory.Quotas
	for i := range directory.MaxQuotas {
		all = append(all, directory.Quota{Pattern: fmt.Sprintf("%04d", i), Bytes: 1})
	}
	f.InheritExtension(directory.PolicyExtension{Quotas: all})
	expect(all...)
	f.refuses("at most 1024", func() error { return set("more", "1") })
	f.must(set("0007", "2"))
}

// Readers search the list, and add up its entries.
func TestQuotaUseDecodesOnlyAscendingAndWithoutRepeats(t *testing.T) {
	var use directory.QuotaUse
	use.Add(directory.Quotas{{Pattern: "*"}, {Pattern: "a"}}, []byte("a"), 5)
	var back directory.QuotaUse
	if err := codec.Decode(codec.Encode(&use), &back); err != nil || len(back) != 2 || !slices.Equal(back, use) {
		t.Fatalf("%v decodes as %v: %v", use, back, err)
	}
	for name, x := range map[string]directory.QuotaUse{
		"descending": {use[1], use[0]}, "repeated": {use[0], use[0]}, "empty": {}, "unused": make(directory.QuotaUse, 1),
	} {
		if codec.Decode(codec.Encode(&x), new(directory.QuotaUse)) == nil {
			t.Errorf("a list that is %s decodes", name)
		}
	}
}

// Group 0 could not decode a report with an entry of no bytes.
func TestEmptyKeyspaceUsesNoQuota(t *testing.T) {
	var use directory.QuotaUse
	if use.Add(directory.Quotas{{Pattern: "*"}}, []byte("a"), 0); len(use) != 0 {
		t.Errorf("it adds %v", use)
	}
}
