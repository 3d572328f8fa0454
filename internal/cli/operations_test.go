package cli

import (
	"net"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// The other tests of these commands on real nodes are in the full tier.
func TestMovesAndRefoundingWithoutFaults(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"moves", "refounding"} {
		s := faultSuites[slices.IndexFunc(faultSuites, func(s faultSuite) bool { return s.name == name })]
		for _, c := range s.cases {
			t.Run(name, func(t *testing.T) { (&faultTrial{faultCase: c, t: t, suite: s}).run("simple", "", 0) })
		}
	}
}

func TestRunningNodeMovesToItsNewAddress(t *testing.T) {
	t.Parallel()
	x := preparedTrial(t, faultSuite{start: twoNodes}, faultCase{setup: withKey + "node set 1 --address $A $D;" + withKey})
	testcluster.Await(t, func() error {
		conn, err := net.Dial("tcp", x.vars["A"])
		if err != nil {
			return err
		}
		return conn.Close()
	})
}
