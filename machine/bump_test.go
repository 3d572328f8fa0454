package machine_test

import (
	"testing"

	"github.com/tagma-db/tagma/machine"
)

func TestBumpNeverGoesBack(t *testing.T) {
	for _, c := range []struct {
		bump          machine.Bump
		version, want uint64
	}{
		{machine.Bump{}, 7, 7},
		{machine.Bump{To: 100}, 7, 100},
		{machine.Bump{To: 100}, 100, 200},
		{machine.Bump{By: 5, To: 100}, 7, 12},
		{machine.Bump{By: 1<<64 - 1}, 7, machine.MaxBump},
		{machine.Bump{To: 1<<64 - 1}, 1 << 62, 1 << 62},
		{machine.Bump{By: 5}, 1 << 62, 1 << 62},
	} {
		if got := c.bump.Next(c.version); got != c.want {
			t.Errorf("%+v takes %d to %d, want %d", c.bump, c.version, got, c.want)
		}
	}
	const in2030, in2056 = 1_893_456_000_000, 2_713_910_400_000
	if machine.BumpTarget(0) < 1e9 || machine.BumpTarget(in2030+1000)-machine.BumpTarget(in2030) != 1e5 || machine.BumpTarget(in2056) >= 1e14 {
		t.Error("the default target does not rise as documented")
	}
}
