package protocol

import "testing"

func TestFeatureStartsWithItsVersion(t *testing.T) {
	for f, since := range map[Feature]int{Base: 1, Directory: 2, SharedLogins: 2, ProposedUpgrades: 3, Transactions: 3, SplitLeases: 4, SingleUseLogins: 5} {
		for version := range Newest + 2 {
			if got := Has(version, f); got != (version >= since || f == Base) || f.Since() != since {
				t.Errorf("feature %#x of version %d: Has(%d) is %v, and Since is %d", f, since, version, got, f.Since())
			}
		}
	}
}
