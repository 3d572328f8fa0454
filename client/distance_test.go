package client_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// networkTrip is the most that bubble.Network adds to a round trip.
const networkTrip = 2 * time.Millisecond

// sites is a cluster in virtual time, and the host of its first client.
type sites struct {
	*testing.T
	*testcluster.Cluster
	network *bubble.Network
	nodes   []*bubble.Host
	home    *bubble.Host
}

// startSites starts a node for each round trip from the client's host.
func startSites(t *testing.T, network *bubble.Network, genesis *client.Genesis, roundTrips ...time.Duration) *sites {
	s := &sites{T: t, network: network, home: network.NewHost()}
	genesis.Clients = make([]string, 2)
	s.Cluster, s.nodes = bubble.Create(t, network, genesis)
	s.home.Own(s.Options.Key)
	for id, roundTrip := range roundTrips {
		s.Start(id, node.Options{})
		network.Impair(s.home, s.nodes[id], bubble.Path{Delay: roundTrip / 2})
	}
	return s
}

// other returns a client that is next to all nodes.
func (s *sites) other() *client.Client {
	o := s.Options
	o.Key = s.Key("client-1")
	return testcluster.Connect(s.T, o)
}

func (s *sites) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *sites) put(c *client.Client, key, value string) {
	s.Helper()
	_, _, err := c.Put(s.Context(), kv.Put{Key: []byte(key), Value: []byte(value)})
	s.must(err)
}

func (s *sites) get(c *client.Client) {
	s.Helper()
	_, _, err := c.Get(s.Context(), []byte("k"))
	s.must(err)
}

func timed(do func()) time.Duration {
	began := time.Now()
	do()
	return time.Since(began)
}

// pass lets virtual time pass, and reports false if ctx has ended first.
func pass(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

func TestANewClientStartsWithAQuorum(t *testing.T) {
	const near = time.Millisecond
	for name, roundTrips := range map[string][]time.Duration{
		"a backup is far away":      {near, near, near, 230 * time.Millisecond},
		"the primary connects last": {10 * near, near, near, near},
	} {
		bubble.Run(t, func(t *testing.T, network *bubble.Network) {
			s := startSites(t, network, testcluster.Genesis(4), roundTrips...)
			s.put(s.other(), "k", "the group is up")
			// The client would retransmit after 100 ms, and wait for a link for 300 ms.
			if took := timed(func() { s.put(testcluster.Connect(t, s.Options), "k", "v") }); took > 70*time.Millisecond {
				t.Errorf("%s: the first put takes %v", name, took)
			}
		})
	}
}

// twoNodeGroups has a group of one for each half of the keyspaces.
func twoNodeGroups() *client.Genesis {
	const half = directory.Space / 2
	genesis := testcluster.Genesis(2)
	genesis.Settings = map[string]string{"rebalance": "off"}
	for id := range uint64(2) {
		genesis.Groups = append(genesis.Groups, files.GenesisGroup{ID: id, Nodes: []int{int(id)}, Ranges: directory.Ranges{{Lo: id * half, Hi: (id + 1) * half}}})
	}
	return genesis
}

// keyspacesOf returns the clients of some keyspaces of one of twoNodeGroups.
func keyspacesOf(c *client.Client, group uint64, count int) (keyspaces []*client.Client) {
	for i := 0; len(keyspaces) < count; i++ {
		if name := fmt.Sprint("k", i); directory.Position([]byte(name))/(directory.Space/2) == group {
			keyspaces = append(keyspaces, c.Keyspace(name))
		}
	}
	return keyspaces
}

// slowestCalls returns the longest get and the longest put of one caller in a second.
func (s *sites) slowestCalls(c *client.Client) (get, put time.Duration) {
	for end := time.Now().Add(time.Second); time.Now().Before(end); pass(s.Context(), 700*time.Microsecond) {
		get = max(get, timed(func() { s.get(c) }))
		put = max(put, timed(func() { s.put(c, "k", "v") }))
	}
	return get, put
}

func TestAStalledOrDistantGroupDelaysNoCallToAnother(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		s := startSites(t, network, twoNodeGroups(), 0, 60*time.Millisecond)
		c := testcluster.Connect(t, s.Options)
		near, far := keyspacesOf(c, 0, 1)[0], keyspacesOf(c, 1, 8)
		s.put(near, "k", "v")
		s.get(far[0])

		ctx, stop := context.WithCancel(t.Context())
		var callers sync.WaitGroup
		defer callers.Wait()
		defer stop()
		for i := range 64 {
			callers.Go(func() {
				// They return slowly, as through a gateway. Their calls fail while the group is stalled.
				for pass(ctx, time.Duration(i)*100*time.Microsecond+1) {
					if i%2 == 0 {
						_, _, _ = far[i/8].Get(ctx, []byte("k"))
					} else {
						_, _, _ = far[i/8].Put(ctx, kv.Put{Key: []byte("k")})
					}
				}
			})
		}
		for _, state := range []string{"distant", "stalled"} {
			if state == "stalled" {
				network.Impair(s.home, s.nodes[1], bubble.Path{Cut: true})
			}
			if get, put := s.slowestCalls(near); max(get, put) > networkTrip {
				t.Errorf("beside a %s group, a get takes %v and a put %v", state, get, put)
			}
		}
	})
}

// After the answers to all its concurrent calls, the client must not wait for as many callers to return.
func TestALoneCallerNeverWaits(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		s := startSites(t, network, twoNodeGroups(), 0, 0)
		ctx, c := t.Context(), testcluster.Connect(t, s.Options)
		table, err := c.CreateTable(ctx, "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 32}})
		s.must(err)
		var puts []kv.Put
		var txn, reads kv.Txn
		for i := range 64 {
			puts = append(puts, kv.Put{Key: fmt.Append(nil, "key", i)})
			txn.Then, reads.Then = append(txn.Then, puts[i]), append(reads.Then, kv.Range{Interval: kv.Key(puts[i].Key)})
		}
		all := kv.Range{Interval: kv.Prefix([]byte("key"))}
		for name, call := range map[string]func() error{
			"PutAll":                  func() error { return table.PutAll(ctx, puts)[0] },
			"a range":                 func() error { _, _, err := table.Range(ctx, all); return err },
			"Pages":                   func() error { return table.Pages(ctx, all, func(kv.RangeReply, int64) error { return nil }) },
			"a transaction":           func() error { _, _, err := table.Txn(ctx, txn); return err },
			"a read-only transaction": func() error { _, _, err := table.Txn(ctx, reads); return err },
		} {
			for range 3 {
				s.must(call())
				if took := timed(func() { s.get(c) }); took > networkTrip {
					t.Errorf("after %s, a get takes %v", name, took)
				}
			}
		}
	})
}
