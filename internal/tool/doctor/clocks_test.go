package doctor

import (
	"errors"
	"regexp"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

func TestWritesGoOnAndWrongClocksAreNamed(t *testing.T) {
	t.Parallel()
	g := testcluster.Genesis(4)
	g.Demo = true
	c := testcluster.Create(t, g)
	start := func(id int, lead time.Duration) (metrics string) {
		metrics = testport.Address(t)
		c.Start(id, node.Options{Metrics: metrics, ClockError: func() time.Duration { return lead }})
		return metrics
	}
	metrics := start(0, 25*time.Second)
	start(1, 3*time.Second)
	start(2, 0)
	start(3, 0)
	x, conn := testcluster.Connect(t, c.Options), testcluster.Admin(t, c.Options)
	testcluster.Await(t, func() error {
		_, _, err := x.Put(t.Context(), kv.Put{Key: []byte("k")})
		return err
	})
	const corrected = `tagma_clock_correction_seconds{group="0"} -2\d(\.\d+)?`
	awaitMetrics(t, metrics, corrected)

	s, err := conn.Directory(t.Context())
	check(t, err)
	named, blameless := regexp.MustCompile(`(?s)clock of node 0 is \S+ ahead.*clock of node 1 is \S+ ahead`), regexp.MustCompile(`clock of (node [23]|this host)`)
	testcluster.Await(t, func() error {
		facts := Collect(t.Context(), Source{Conn: conn, Directory: s, Keyspace: client.DefaultKeyspace, Timeout: time.Second})
		if got := problems(Diagnose(facts, DefaultLimits(), "shop")); !named.MatchString(got) || blameless.MatchString(got) {
			return errors.New(got)
		}
		return nil
	})

	c.StopAll()
	awaitMetrics(t, start(0, 25*time.Second), corrected) // from its file, because it has no peer
}
