package client_test

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// twoGroups is one test's view of a shared cluster, whose limits are below the defaults.
type twoGroups struct {
	*testing.T
	cluster *testcluster.Cluster
	c       *client.Client // with a connection of its own
	a, b    *client.Client // of the test's keyspaces, one in each group
}

const (
	txnOps       = 48
	requestBytes = 128 << 10
)

func twoGroupsGenesis() *client.Genesis {
	g := testcluster.Genesis(4)
	g.Settings = map[string]string{"rebalance": "off", "max-txn-ops": fmt.Sprint(txnOps), "max-request-bytes": "128KiB", "keyspace-quota": "512KiB"}
	g.Groups = []files.GenesisGroup{
		{Nodes: []int{0, 1, 2, 3}, Ranges: directory.Ranges{{Hi: directory.Space / 2}}},
		{ID: 1, Nodes: []int{1, 2, 3, 0}, Ranges: directory.Ranges{{Lo: directory.Space / 2, Hi: directory.Space}}},
	}
	return g
}

func newTwoGroups(t *testing.T, cluster *testcluster.Cluster, name string) *twoGroups {
	c := testcluster.Connect(t, cluster.Options)
	return &twoGroups{t, cluster, c, c.Keyspace(keyspaceIn(0, name)), c.Keyspace(keyspaceIn(1, name))}
}

func TestTransactionsOnTwoGroups(t *testing.T) {
	t.Parallel()
	cluster := testcluster.Start(t, twoGroupsGenesis(), node.Options{})
	for name, test := range map[string]func(*twoGroups){
		"ThenAndElse":                     (*twoGroups).thenAndElse,
		"RepliesEqualThoseOfOneKeyspace":  (*twoGroups).repliesEqualThoseOfOneKeyspace,
		"AbandonedLockEndsForAWaiter":     (*twoGroups).abandonedLockEndsForAWaiter,
		"ConflictIsRetried":               (*twoGroups).conflictIsRetried,
		"CancelledContextLeavesNoLock":    (*twoGroups).cancelledContextLeavesNoLock,
		"SkewedClockIsCorrected":          (*twoGroups).skewedClockIsCorrected,
		"AccessRulesApplyToEveryPart":     (*twoGroups).accessRulesApplyToEveryPart,
		"KeyRightsApplyToEveryPart":       (*twoGroups).keyRightsApplyToEveryPart,
		"QuotaAppliesToEveryPart":         (*twoGroups).quotaAppliesToEveryPart,
		"StoredLimitsApplyToEveryPart":    (*twoGroups).storedLimitsApplyToEveryPart,
		"SizeLimitsApplyToEveryPart":      (*twoGroups).sizeLimitsApplyToEveryPart,
		"ScanSeesAcknowledgedTransaction": (*twoGroups).scanSeesAcknowledgedTransaction,
		"SharedFenceExcludesNobody":       (*twoGroups).sharedFenceExcludesNobody,
		"NowNeedsNoRightToWrite":          (*twoGroups).nowNeedsNoRightToWrite,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(newTwoGroups(t, cluster, name))
		})
	}
}

// These calls must beat the product's own deadlines, which a slow machine would miss in real time.
func TestTransactionsOnTwoGroupsInVirtualTime(t *testing.T) {
	testenv.Slow(t)
	for name, test := range map[string]func(*twoGroups){
		"HotKeyServesEveryCaller":          (*twoGroups).hotKeyServesEveryCaller,
		"KeyRecoversFromAbandonedParts":    (*twoGroups).keyRecoversFromAbandonedParts,
		"SnapshotsKeepTheTotalOfTransfers": (*twoGroups).snapshotsKeepTheTotalOfTransfers,
		"VerifiedReadSeesOwnTransaction":   (*twoGroups).verifiedReadSeesOwnTransaction,
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(t *testing.T, network *bubble.Network) {
				cluster, hosts := bubble.Create(t, network, twoGroupsGenesis())
				for id := range hosts {
					cluster.Start(id, node.Options{})
				}
				test(newTwoGroups(t, cluster, name))
			})
		})
	}
}

// keyspaceIn returns a name with a prefix that belongs to a group.
func keyspaceIn(group int, prefix string) string {
	for i := 0; ; i++ {
		if name := fmt.Sprint(prefix, i); (directory.Position([]byte(name)) < directory.Space/2) == (group == 0) {
			return name
		}
	}
}

func (g *twoGroups) nameIn(group int) string {
	return keyspaceIn(group, g.Name()[strings.IndexByte(g.Name(), '/')+1:])
}

func (g *twoGroups) must(err error) {
	g.Helper()
	if err != nil {
		g.Fatal(err)
	}
}

func (g *twoGroups) execute(c *client.Client, ops ...kv.Op) {
	g.Helper()
	for _, op := range ops {
		_, err := c.Execute(g.Context(), op)
		g.must(err)
	}
}

func (g *twoGroups) table(shards int, fixed bool) *client.Table {
	g.Helper()
	table, err := g.a.CreateTable(g.Context(), "t", client.TableOptions{TableLayout: client.TableLayout{Shards: shards}, Fixed: fixed})
	g.must(err)
	return table
}

var txnKey = []byte("k")

func then(ops ...kv.Op) kv.Txn { return kv.Txn{Then: ops} }

func putTxn(value string) kv.Txn { return then(kv.Put{Key: txnKey, Value: []byte(value)}) }

// expect requires a value of txnKey, or its absence if want is empty. The read would wait
// for a lock that was left behind, and gives up before the lock's deadline.
func (g *twoGroups) expect(want string, keyspaces ...*client.Client) {
	g.Helper()
	for _, c := range keyspaces {
		ctx, stop := g.whileGroupsWork(5 * time.Second)
		pair, _, err := c.Get(ctx, txnKey)
		if stop(); err != nil || string(pair.Value) != want {
			g.Fatalf("the key has %q (%v), want %q", pair.Value, err, want)
		}
	}
}

// whileGroupsWork returns a context that ends once both groups have ordered writes for so long.
// Unlike a timeout, it does not count a stall of the machine or the view change that follows.
func (g *twoGroups) whileGroupsWork(limit time.Duration) (context.Context, context.CancelFunc) {
	const period = 100 * time.Millisecond
	ctx, cancel := context.WithTimeout(g.Context(), testenv.Patience())
	go func() {
		defer cancel()
		ticks := time.Tick(period)
		for range limit / period {
			select {
			case <-ctx.Done():
				return
			case <-ticks:
			}
			for group := range 2 {
				_, _, _ = g.c.Keyspace(keyspaceIn(group, "clock")).Put(ctx, kv.Put{Key: txnKey}) // only the wait matters
			}
		}
	}()
	return ctx, cancel
}

// refused requires a definite refusal, with the failing part first and last. The coordinator is chosen at random.
func (g *twoGroups) refused(c *client.Client, want error, text string, good, bad client.Part) {
	g.Helper()
	for _, parts := range [][]client.Part{{good, bad}, {bad, good}} {
		if replies, err := c.Transact(g.Context(), parts...); replies != nil || !errors.Is(err, want) || client.Unknown(err) || !strings.Contains(err.Error(), text) {
			g.Fatalf("got %v, want %v with %q", err, want, text)
		}
	}
}

func (g *twoGroups) thenAndElse() {
	op := kv.Txn{Compares: []kv.Compare{kv.Absent(txnKey)}, Then: putTxn("then").Then, Else: putTxn("else").Then}
	for _, want := range []string{"then", "else"} {
		replies, err := g.c.Transact(g.Context(), g.a.Part(op), g.c.Part(kv.Txn{}), g.b.Part(op))
		if g.must(err); len(replies) != 3 {
			g.Fatalf("%d replies", len(replies))
		}
		for i, reply := range replies {
			if reply.Succeeded != (want == "then") || len(reply.Replies) != 1-i%2 {
				g.Errorf("part %d of %s: %+v", i, want, reply)
			}
		}
		g.expect(want, g.a, g.b)
		g.execute(g.a, kv.DeleteRange{Interval: kv.Key(txnKey)}) // only the other compare fails next time
	}
}

// randomTxn returns a flat transaction on eight keys that writes each at most once in a branch.
func randomTxn(r *rand.Rand) (op kv.Txn) {
	key := func(i int) []byte { return fmt.Append(nil, "key", i) }
	for range r.IntN(3) {
		op.Compares = append(op.Compares, kv.Compare{Interval: kv.Key(key(r.IntN(8))), Target: kv.TargetVersion, Relation: kv.Less, Number: 1 + r.Int64N(4)})
	}
	for _, branch := range []*[]kv.Op{&op.Then, &op.Else} {
		for _, i := range r.Perm(8)[:r.IntN(6)] {
			if r.IntN(4) == 0 {
				*branch = append(*branch, kv.DeleteRange{Interval: kv.Key(key(i)), PrevKV: r.IntN(2) == 0})
			} else {
				*branch = append(*branch, kv.Put{Key: key(i), Value: fmt.Append(nil, r.Int()), PrevKV: r.IntN(2) == 0})
			}
			*branch = append(*branch, kv.Range{Interval: kv.Key(key(r.IntN(8))), KeysOnly: r.IntN(4) == 0, CountOnly: r.IntN(4) == 0})
		}
	}
	return op
}

// describe leaves out revisions, which each keyspace counts by itself.
func describe(reply kv.TxnReply) string {
	text := fmt.Sprint(reply.Succeeded)
	for _, r := range reply.Replies {
		var pairs []kv.KV
		switch r := r.(type) {
		case kv.PutReply:
			if text += "; put"; r.Prev != nil {
				pairs = []kv.KV{*r.Prev}
			}
		case kv.DeleteReply:
			text, pairs = text+fmt.Sprint("; deleted ", r.Deleted), r.Prev
		case kv.RangeReply:
			text, pairs = text+fmt.Sprint("; found ", r.Count, r.More), r.KVs
		}
		for _, p := range pairs {
			text += fmt.Sprintf(" %s=%s v%d", p.Key, p.Value, p.Version)
		}
	}
	return text
}

func (g *twoGroups) repliesEqualThoseOfOneKeyspace() {
	table, r, branches := g.table(4, false), rand.New(rand.NewPCG(1, 2)), map[bool]int{}
	for i := range 20 {
		op := randomTxn(r)
		want, _, err := g.b.Txn(g.Context(), op)
		g.must(err)
		got, _, err := table.Txn(g.Context(), op)
		if g.must(err); describe(got) != describe(want) {
			g.Fatalf("transaction %d, %+v:\n got %s\nwant %s", i, op, describe(got), describe(want))
		}
		branches[got.Succeeded]++
	}
	if len(branches) != 2 {
		g.Errorf("the branches ran so often: %v", branches)
	}
}

// lock holds txnKey in keyspace a, like a client that has sent only one part.
func (g *twoGroups) lock() (unlock func()) {
	op := putTxn("never")
	m := twophase.Manifest{Client: auth.NewSigner(g.cluster.Options.Key).Public(),
		Parts: []twophase.Member{{Keyspace: g.nameIn(0), Digest: sha256.Sum256(op.Encode())}, {Keyspace: g.nameIn(1)}}}
	testcluster.Await(g, func() error { // an earlier lock may have earned a penalty
		m.Deadline = time.Now().Add(9 * time.Second).UnixMilli()
		_, err := g.a.Execute(g.Context(), kv.Prepare{Manifest: m.Encode(), Part: op})
		return err
	})
	return func() { g.execute(g.a, kv.Cancel{Manifest: m.Encode()}) }
}

// A patient caller outlasts a lock, while an impatient one gives up. If the machine is too slow
// for the impatient one to meet the lock, the next round has a new lock. A longer timeout would end it.
func (g *twoGroups) conflictIsRetried() {
	parts, timeout := []client.Part{g.a.Part(putTxn("v")), g.b.Part(putTxn("v"))}, twophase.Patience*time.Millisecond
	testcluster.Await(g, func() error {
		unlock, done := g.lock(), make(chan error, 1)
		go func() { _, err := g.c.Transact(g.Context(), parts...); done <- err }()
		ctx, stop := context.WithTimeout(g.Context(), timeout)
		defer stop()
		_, err := g.c.Transact(ctx, parts...)
		unlock()
		g.must(<-done)
		g.expect("v", g.a, g.b)
		if !errors.Is(err, client.ErrConflict) || client.Unknown(err) {
			return fmt.Errorf("beside a lock: %w", err)
		}
		return nil
	})
}

func (g *twoGroups) cancelledContextLeavesNoLock() {
	last := ""
	for i := range 10 {
		ctx, cancel := context.WithCancel(g.Context())
		time.AfterFunc(time.Duration(i*i)*200*time.Microsecond, cancel)
		value := fmt.Sprint(i)
		_, err := g.c.Transact(ctx, g.a.Part(putTxn(value)), g.b.Part(putTxn(value)))
		if client.Unknown(err) { // a saturated machine took over a second to cancel
			return
		} else if err == nil {
			last = value
		}
		g.expect(last, g.a, g.b)
	}
}

func (g *twoGroups) skewedClockIsCorrected() {
	for _, skew := range []time.Duration{time.Hour, -time.Hour, 5 * time.Second} {
		client.SkewClock(g.c, skew)
		_, err := g.c.Transact(g.Context(), g.a.Part(putTxn(skew.String())), g.b.Part(putTxn(skew.String())))
		g.must(err)
		g.expect(skew.String(), g.a, g.b)
	}
}

// withKey connects with a new key that has some rights, once the first group knows it.
func (g *twoGroups) withKey(name string, rights directory.Rights, keyspaces ...string) *client.Client {
	seed, o := sha256.Sum256([]byte(name)), g.cluster.Options
	o.Key = ed25519.NewKeyFromSeed(seed[:])
	g.cluster.Submit(testcluster.Admin(g, g.cluster.Options), &directory.PutClient{Client: directory.Client{Key: auth.NewSigner(o.Key).Public(), Name: name, Rights: rights, Keyspaces: keyspaces}})
	c := testcluster.Connect(g, o)
	testcluster.Await(g, func() error { _, _, err := c.Keyspace(g.nameIn(0)).Get(g.Context(), txnKey); return err })
	return c
}

func (g *twoGroups) accessRulesApplyToEveryPart() {
	secret, err := client.NewSecret(g.Context(), "password")
	g.must(err)
	g.execute(g.b, kv.Access{Do: kv.UserAdd, User: kv.Root, Secret: secret}, kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root},
		kv.Access{Do: kv.UserAdd, User: "ann", Secret: secret}, kv.Access{Do: kv.RoleAdd, Role: "r"}, kv.Access{Do: kv.UserGrant, User: "ann", Role: "r"},
		kv.Access{Do: kv.RoleGrant, Role: "r", Permission: kv.Permission{Interval: kv.Key(txnKey), Read: true, Write: true}}, kv.Access{Do: kv.AccessEnable})
	good, ann, other := g.a.Part(putTxn("v")), g.b.As("ann"), []byte("other")
	g.refused(g.c, kv.CodeNoUser, g.nameIn(1), good, g.b.Part(putTxn("v")))
	g.refused(g.c, kv.CodeNotLoggedIn, g.nameIn(1), good, ann.Part(putTxn("v")))
	_, err = g.b.Login(g.Context(), "ann", "password")
	g.must(err)
	for _, op := range []kv.Txn{then(kv.Put{Key: other}), {Else: []kv.Op{kv.Range{Interval: kv.Key(other)}}}, {Compares: []kv.Compare{kv.Absent(other)}}} {
		g.refused(g.c, kv.CodeDenied, g.nameIn(1), good, ann.Part(op))
	}
	g.expect("", g.a, ann)
	_, err = g.c.Transact(g.Context(), good, ann.Part(putTxn("v")))
	g.must(err)
	g.expect("v", g.a, ann)
}

func (g *twoGroups) keyRightsApplyToEveryPart() {
	for name, c := range map[string]*client.Client{"may not use keyspace": g.withKey("confined", directory.Write, g.nameIn(0)), "read-only": g.withKey("reader", 0)} {
		for range 3 {
			g.refused(c, client.ErrDenied, name, c.Keyspace(g.nameIn(0)).Part(putTxn("v")), c.Keyspace(g.nameIn(1)).Part(putTxn("v")))
		}
		g.expect("", g.a, g.b)
	}
}

func (g *twoGroups) quotaAppliesToEveryPart() {
	for i := 0; ; i++ {
		_, _, err := g.b.Put(g.Context(), kv.Put{Key: fmt.Append(nil, i), Value: make([]byte, 100<<10)})
		if errors.Is(err, client.ErrQuota) {
			break
		}
		g.must(err)
	}
	for _, op := range []kv.Txn{putTxn("v"), {Else: putTxn("v").Then}} {
		g.refused(g.c, client.ErrQuota, "quota", g.a.Part(putTxn("v")), g.b.Part(op))
	}
	g.expect("", g.a, g.b)
	_, err := g.c.Transact(g.Context(), g.a.Part(putTxn("v")), g.b.Part(then(kv.DeleteRange{Interval: kv.Key([]byte("0"))})))
	g.must(err)
	g.expect("v", g.a)
}

// storedLimitsApplyToEveryPart covers the limits that depend on the data, which only replicas can check.
func (g *twoGroups) storedLimitsApplyToEveryPart() {
	lease, err := g.b.Grant(g.Context(), 600)
	g.must(err)
	big, leased := kv.Key([]byte("big")), kv.Key([]byte("leased"))
	g.execute(g.b, kv.Put{Key: big.Key, Value: make([]byte, 100<<10)}, kv.Put{Key: leased.Key, Lease: lease.ID})
	var reads kv.Txn
	for range 24 {
		reads.Then = append(reads.Then, kv.Range{Interval: big})
	}
	good := g.a.Part(putTxn("v"))
	g.refused(g.c, kv.CodeAnswerTooLarge, "reads more than 2 MiB", good, g.b.Part(reads))
	g.refused(g.c, kv.CodeKeyNotFound, "no such key", good, g.b.Part(then(kv.Put{Key: txnKey, IgnoreValue: true})))
	g.expect("", g.a, g.b)
	_, err = g.c.Transact(g.Context(), good, g.b.Part(then(kv.Range{Interval: leased}))) // a lease is no limit
	g.must(err)
	g.execute(g.b, kv.Revoke{ID: lease.ID})
	g.expect("v", g.a)
}

// sizeLimitsApplyToEveryPart uses the cluster's settings. TestTransactionBeyondALimitIsNotSent has all limits.
func (g *twoGroups) sizeLimitsApplyToEveryPart() {
	var many kv.Txn
	for i := range txnOps + 1 {
		many.Then = append(many.Then, kv.Put{Key: fmt.Append(nil, i)})
	}
	good := g.a.Part(putTxn("v"))
	g.refused(g.c, kv.CodeTooManyOps, fmt.Sprint(txnOps, " that max-txn-ops"), good, g.b.Part(many))
	g.refused(g.c, kv.CodeTooLarge, fmt.Sprint("max-request-bytes allows ", requestBytes), good, g.b.Part(putTxn(strings.Repeat("v", requestBytes))))
	g.expect("", g.a, g.b)
	_, err := g.c.Transact(g.Context(), good, g.b.Part(then(many.Then[:txnOps]...)))
	g.must(err)
}

func (g *twoGroups) verifiedReadSeesOwnTransaction() {
	for _, value := range []string{"1", "2", "3"} {
		_, err := g.c.Transact(g.Context(), g.a.Part(putTxn(value)), g.b.Part(putTxn(value)))
		g.must(err)
		for _, c := range []*client.Client{g.a, g.b} {
			if pair, _, _, err := c.GetVerified(g.Context(), txnKey, client.VerifyOptions{}); err != nil || string(pair.Value) != value {
				g.Fatalf("read %q (%v) after writing %q", pair.Value, err, value)
			}
		}
	}
}
