package doctor

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

func TestOneMemberCannotInventOrAgeALock(t *testing.T) {
	report := func(locks ...control.Lock) *control.Locks { return &control.Locks{List: locks} }
	aged := func(millis int64) control.Lock { return control.Lock{Keyspace: "a", Awaited: "b", AgeMillis: millis} }
	invented := control.Lock{Keyspace: "invented"}
	got := agreedLocks(1, 2, []*control.Locks{report(aged(1e9), aged(1e9), invented, invented), nil, report(aged(5)), report(aged(7))})
	if !got.Checked || !slices.Equal(got.Locks, []control.Lock{aged(7)}) {
		t.Errorf("got %+v", got)
	}
	if got := agreedLocks(1, 2, []*control.Locks{report(), nil, nil, nil}); got.Checked {
		t.Error("one member's answer counts as a check")
	}
}

func TestALockBetweenServingGroupsIsAProblemOnlyOnceItIsOld(t *testing.T) {
	locks := []control.Lock{{Keyspace: "old\x1b\n", AwaitedGroup: 2, AgeMillis: 31_000}, {Keyspace: "young", AgeMillis: 11_000}}
	e := &examination{Facts: Facts{Locks: []GroupLocks{{Group: 1, Checked: true, Locks: locks}, {Group: 2}}}, limits: DefaultLimits()}
	if got, want := e.locks(), "the oldest lock of a transaction is 31s old, in the 1 of 2 groups that answer"; got != want {
		t.Errorf("got %q; want %q", got, want)
	}
	if len(e.findings) != 1 || !strings.Contains(e.findings[0].Text, `"old\x1b\n" in group 1 for 31s, and operations on them wait; it waits for a keyspace that this key may not read in group 2`) {
		t.Errorf("got %+v", e.findings)
	}
}

// awaitMetrics waits until one scrape has a line for each pattern.
func awaitMetrics(t *testing.T, address string, patterns ...string) {
	t.Helper()
	testcluster.Await(t, func() error {
		response, err := http.Get("http://" + address + "/metrics")
		check(t, err)
		body, err := io.ReadAll(response.Body)
		check(t, errors.Join(err, response.Body.Close()))
		for _, pattern := range patterns {
			if !regexp.MustCompile("(?m)^" + pattern + "$").Match(body) {
				return fmt.Errorf("no sample matches %s", pattern)
			}
		}
		return nil
	})
}

func TestALockThatWaitsForAGroupWithoutAQuorum(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	const locked, awaited = "b", "a" // in groups 0 and 1
	g, metrics := testcluster.Genesis(5), testport.Address(t)
	g.Settings = map[string]string{"rebalance": "off"}
	g.Groups = []files.GenesisGroup{
		{Nodes: []int{0, 1, 2, 3}, Ranges: directory.Ranges{{Hi: directory.Space / 2}}},
		{ID: 1, Nodes: []int{1, 2, 3, 4}, Ranges: directory.Ranges{{Lo: directory.Space / 2, Hi: directory.Space}}},
	}
	c := testcluster.Create(t, g)
	for id, address := range []string{metrics, "", ""} {
		c.Start(id, node.Options{Metrics: address})
	}
	impatient := c.Options
	impatient.Timeout = time.Second // group 1 cannot list its keyspaces
	x, conn := testcluster.Connect(t, c.Options).Keyspace(locked), testcluster.Admin(t, impatient)
	part := kv.Txn{Then: []kv.Op{kv.Put{Key: []byte("k")}}}
	prepare := func() error {
		m := twophase.Manifest{Client: auth.NewSigner(c.Options.Key).Public(), Deadline: time.Now().UnixMilli() + 1000,
			Parts: []twophase.Member{{Keyspace: locked, Digest: sha256.Sum256(part.Encode())}, {Keyspace: awaited}}}
		_, err := x.Execute(t.Context(), kv.Prepare{Manifest: m.Encode(), Part: part})
		return err
	}
	testcluster.Await(t, prepare)
	testcluster.Until(t, "a conflict", func() bool { return errors.Is(prepare(), kv.CodeConflict) })
	written := make(chan error, 1)
	go func() { _, err := x.Execute(t.Context(), part); written <- err }()
	s, err := testcluster.Admin(t, c.Options).Directory(t.Context())
	check(t, err)
	diagnosis := func() Report {
		return Diagnose(Collect(t.Context(), Source{Conn: conn, Directory: s, Keyspace: client.DefaultKeyspace, Timeout: time.Second}), DefaultLimits(), "shop")
	}
	want := regexp.MustCompile(`locks: .* keyspace "b" in group 0 for [\d.]+m?s.* waits for keyspace "a" in group 1, and group 1 has no quorum.* => tagma start .* tagma status --group 1 --dir shop`)
	testcluster.Await(t, func() error {
		if got := problems(diagnosis()); !want.MatchString(got) {
			return errors.New(got)
		}
		return nil
	})
	awaitMetrics(t, metrics, `tagma_oldest_lock_seconds{group="0"} [1-9].*`, `tagma_transaction_conflicts_total{group="0"} [1-9].*`, `tagma_lock_waits_total{group="0"} [1-9].*`)

	c.Start(3, node.Options{})
	check(t, <-written)
	awaitMetrics(t, metrics, `tagma_oldest_lock_seconds{group="0"} 0`, `tagma_transaction_aborts_total{group="0"} 1`, `tagma_transaction_commits_total{group="0"} 0`)
	testcluster.Until(t, "a report without locks", func() bool {
		return slices.ContainsFunc(diagnosis().Checks, func(c Check) bool { return c.Summary == "no transaction holds a lock" })
	})
}
