//go:build unix

package recoverytest

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

const largeKeys = 8

// largePut has an incompressible value that fills a block of its own.
func largePut(i int) kv.Put {
	value := make([]byte, 8000)
	_, _ = rand.NewChaCha8([32]byte{byte(i)}).Read(value) // it never fails
	return kv.Put{Key: fmt.Append(nil, "large-", i), Value: value}
}

// condemnedAndDamaged condemns group 1, whose survivors 2 and 3 then each lose the value of one largePut.
func condemnedAndDamaged(t *testing.T, lost [2]int) *cluster {
	c := newCluster(t, 6, twoGroups)
	c.stop("old/node-5") // so that both survivors take part in every write
	c.storeLargeValues()
	c.stop("old/node-4")
	c.tagma("recover condemn 1")
	testcluster.Until(c, "the fences", func() bool { return len(c.glob("old/node-[23]/groups/1/fence")) == 2 })
	c.damageLargeValues(lost)
	return c
}

// storeLargeValues returns once nodes 2 and 3 have every largePut in their stores of group 1, and not in their WALs.
func (c *cluster) storeLargeValues() {
	x := c.client("old").Keyspace(inSecond)
	for i := range largeKeys {
		_, _, err := x.Put(c.Context(), largePut(i))
		c.check(err)
	}
	testcluster.Until(c, "the values to leave the WALs", func() bool {
		logged := slices.ContainsFunc(c.glob("old/node-[23]/log/*.segment"), func(path string) bool {
			content, err := os.ReadFile(path)
			return err != nil || bytes.Contains(content, largePut(largeKeys-1).Value)
		})
		if logged {
			c.tagma("defrag --keyspace " + inSecond)
		}
		return !logged
	})
}

// damageLargeValues costs nodes 2 and 3 the value of one largePut each.
func (c *cluster) damageLargeValues(lost [2]int) {
	for i, dir := range c.glob("old/node-[23]/groups/1") {
		flipped, err := inject.FlipContent(dir, ".sst", largePut(lost[i]).Value[100:116])
		if c.check(err); flipped == 0 {
			c.Fatalf("%s lacks the value", dir)
		}
	}
}

func TestDamagedSurvivorsAreCombined(t *testing.T) {
	testenv.FullTier(t)
	c := condemnedAndDamaged(t, [2]int{2, 5})
	c.tagma("recover --destroyed 4,5 --yes")
	x := c.client("old").Keyspace(inSecond)
	for i := range largeKeys {
		want := largePut(i)
		got, _, err := x.Get(t.Context(), want.Key)
		if c.check(err); !bytes.Equal(got.Value, want.Value) {
			t.Errorf("%s has another value, of %d bytes", want.Key, len(got.Value))
		}
	}
}

func TestDamagedSurvivorsLackTheSameRow(t *testing.T) {
	testenv.FullTier(t)
	c := condemnedAndDamaged(t, [2]int{3, 3})
	c.exits(3, "no store has an intact copy of 1 of its rows", "recover --destroyed 4,5 --yes")
	// A large value is stored under its revision.
	c.exits(1, `the change at revision 5 of keyspace "a"`, "recover group 1 --from old/node-2 --from old/node-3 --destroyed 4,5")
}

func TestDamageIsAcceptedBesideAConvictedSurvivor(t *testing.T) {
	c, old := withConviction(t)
	c.stop("old/node-5")
	c.storeLargeValues()
	c.stop("old/node-[0-4]")
	c.damageLargeValues([2]int{3, 3})
	const line = "recover quorum --from old/node-1 --from old/node-2 --from old/node-3 --accept-damage"
	c.exits(0, `loses key "large-3"`, line)
	c.exits(0, "too few logs of groups [1]", line+" --spare-keys --dir new --yes")
	c.start("new/node-*")
	c.requireRecord("new", old)
}
