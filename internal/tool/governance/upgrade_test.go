package governance

import (
	"slices"
	"testing"
)

func TestUpgradeWarnsOfWhatOlderProgramsCannotDo(t *testing.T) {
	for _, c := range []struct {
		from, to         int
		dynamoDB, leases bool
	}{
		{from: 7, to: 8, dynamoDB: true},
		{from: 2, to: 8, dynamoDB: true, leases: true},
		{from: 2, to: 7, leases: true},
		{from: 6, to: 7},
	} {
		notes := upgradeNotes(c.from, c.to)
		if slices.Contains(notes, olderDynamoDB) != c.dynamoDB || slices.Contains(notes, olderLeases) != c.leases {
			t.Errorf("from %d to %d, the notes are %q", c.from, c.to, notes)
		}
		if promisesAll := slices.Contains(notes, olderTools); promisesAll == c.dynamoDB {
			t.Errorf("from %d to %d, the promise to older gateways is %q", c.from, c.to, notes[0])
		}
	}
}
