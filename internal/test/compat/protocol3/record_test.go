//go:build freeze

package protocol3

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// recorder is a cluster of two nodes, whose groups have one member each.
type recorder struct {
	*testing.T
	dir    string
	client *client.Client
	table  *client.Table
}

// TestRecordFixture writes a cluster into the directory FIXTURE_DIR, for scripts/freeze.sh.
func TestRecordFixture(t *testing.T) {
	r := &recorder{T: t, dir: os.Getenv("FIXTURE_DIR")}
	if r.dir == "" {
		t.Fatal("FIXTURE_DIR is not set; run scripts/freeze.sh")
	}
	takeAddresses(t)
	g := testcluster.Genesis(len(addresses))
	g.Settings = map[string]string{"rebalance": "off", directory.ShardBytesName: "16KiB"}
	for id, address := range addresses {
		g.Nodes[id].Address = address
	}
	const groups = 2 * directory.SeatsPerUnit // so that the planner moves nothing, and each node keeps one root
	for id := range uint64(groups) {
		share := directory.Ranges{{Lo: id * directory.Space / groups, Hi: (id + 1) * directory.Space / groups}}
		g.Groups = append(g.Groups, files.GenesisGroup{ID: id, Nodes: []int{int(id / directory.SeatsPerUnit)}, Ranges: share})
	}
	check(t, node.CreateCluster(r.dir, g))
	stop0, stop1 := startNode(t, r.dir, 0), startNode(t, r.dir, 1)
	r.client = testcluster.Connect(t, client.Options{Dir: r.dir})
	r.fill()
	placed := r.grow(g)
	r.saveReceipt()

	// Each node accepts its part while the other is down, so no vote arrives.
	prepare := r.transfer(placed)
	stop1()
	prepare(0)
	stop0()
	stop1 = startNode(t, r.dir, 1)
	prepare(1)
	stop1()
}

func (r *recorder) fill() {
	var err error
	r.table, err = r.client.CreateTable(r.Context(), "bank", client.TableOptions{TableLayout: client.TableLayout{Shards: 2}})
	check(r.T, err)
	var puts []kv.Put
	for i := range accounts {
		puts = append(puts, kv.Put{Key: account(i), Value: []byte("100")}, kv.Put{Key: fmt.Append(nil, "ballast", i), Value: make([]byte, 1<<10)})
	}
	for _, err := range r.table.PutAll(r.Context(), puts) {
		check(r.T, err)
	}
}

// grow lets the planner split both roots, and returns the directory once the cluster is at rest.
func (r *recorder) grow(g *client.Genesis) (placed *directory.Snapshot) {
	conn := testcluster.Admin(r.T, client.Options{Dir: r.dir})
	operator, err := client.ReadKey(filepath.Join(r.dir, "operator", client.KeyFile))
	check(r.T, err)
	rebalance := func(value string) {
		s, err := conn.Directory(r.Context())
		check(r.T, err)
		p := &directory.Proposal{Cluster: g.ID(), Previous: s.Head.LastCommand, Expires: time.Now().Add(time.Hour).UnixMilli(),
			Command: &directory.Configure{Name: "rebalance", Value: value}}
		p.Sign(auth.NewSigner(operator))
		check(r.T, conn.Submit(r.Context(), p))
	}
	rebalance("on")
	testcluster.Until(r.T, "both roots have split", func() bool {
		shards, err := r.table.Shards(r.Context())
		return err == nil && allHaveSplit(shards)
	})
	rebalance("off")
	testcluster.Until(r.T, "no group is busy", func() bool {
		placed, err = conn.Directory(r.Context())
		return err == nil && !slices.ContainsFunc(placed.LiveGroups(), (*directory.Group).Busy)
	})
	_, err = r.table.Shards(r.Context())
	check(r.T, err)
	return placed
}

func (r *recorder) saveReceipt() {
	route, err := r.table.Route(kv.Key(account(0)))
	check(r.T, err)
	_, _, v, err := route.GetVerified(r.Context(), account(0), client.VerifyOptions{Receipt: true})
	check(r.T, err)
	check(r.T, os.WriteFile(filepath.Join(r.dir, "receipt.json"), v.Receipt, 0o600))
}

// transfer moves 30 from an account on node 0 to one on node 1. The result sends a node its part.
func (r *recorder) transfer(placed *directory.Snapshot) (prepare func(id int)) {
	key, err := client.ReadKey(filepath.Join(r.dir, "client", client.KeyFile))
	check(r.T, err)
	m := twophase.Manifest{Client: auth.NewSigner(key).Public(), Parts: make([]twophase.Member, 2)}
	var parts [2]kv.Txn
	for i := range accounts {
		keyspace := r.table.Keyspaces()[r.table.ShardOf(account(i))]
		id := slices.Index(addresses, placed.Owner([]byte(keyspace)).Seats.Members.Nodes[0].Address)
		parts[id] = kv.Txn{Then: []kv.Op{kv.Put{Key: account(i), Value: fmt.Append(nil, 70+60*id)}}}
		m.Parts[id] = twophase.Member{Keyspace: keyspace, Digest: sha256.Sum256(parts[id].Encode())}
	}
	for id, p := range m.Parts { // the client learns the routes while both nodes are up
		if p.Keyspace == "" {
			r.Fatalf("node %d has no account", id)
		}
		_, _, err := r.client.Keyspace(p.Keyspace).Get(r.Context(), account(0))
		check(r.T, err)
	}
	m.Deadline = time.Now().UnixMilli() + twophase.Window - 100
	return func(id int) {
		result, err := r.client.Keyspace(m.Parts[id].Keyspace).Execute(r.Context(), kv.InShard{Op: kv.Prepare{Manifest: m.Encode(), Part: parts[id]}})
		if check(r.T, err); result.Code != kv.CodeOK {
			r.Fatalf("node %d has refused its part: %v", id, result.Code)
		}
	}
}
