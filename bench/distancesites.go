package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/netns"
)

// layout is some sites, and the place of each node. The primaries and etcd's leader are in the first site.
type layout struct {
	name      string
	sites     []string
	millis    [][]int // of a round trip between two sites
	nodes     []int   // the site of each
	groupSize quorum.Size
}

var (
	threeZones = layout{"zones", []string{"east", "central", "west"},
		[][]int{{0, 20, 70}, {20, 0, 60}, {70, 60, 0}}, []int{0, 1, 2, 0, 1, 2, 0}, 6}
	fourContinents = layout{"continents", []string{"virginia", "oregon", "frankfurt", "tokyo"},
		[][]int{{0, 70, 90, 150}, {70, 0, 150, 100}, {90, 150, 0, 230}, {150, 100, 230, 0}}, []int{0, 1, 2, 3, 0}, 4}
)

func (y layout) roundTrips() [][]time.Duration {
	all := make([][]time.Duration, len(y.millis))
	for from, row := range y.millis {
		for _, millis := range row {
			all[from] = append(all[from], time.Duration(millis)*time.Millisecond)
		}
	}
	return all
}

func (y layout) longest() time.Duration { return slices.Max(slices.Concat(y.roundTrips()...)) }

// quorumMillis returns the round trip from each site to its nearest quorum.
func (y layout) quorumMillis() (bySite []float64) {
	for _, row := range y.millis {
		members := slices.Repeat(row, int(y.groupSize)/len(y.sites))
		slices.Sort(members)
		bySite = append(bySite, float64(members[y.groupSize.Quorum()-1]))
	}
	return bySite
}

// Every site has these addresses for itself.
const siteEtcdAddress, siteDynamoAddress = "127.0.0.1:2379", "127.0.0.1:8000"

// site has the clients of one site's gateway, or of its member of etcd.
type site struct {
	etcd   *clientv3.Client
	dynamo *minimalClient // nil for etcd
}

// spread is one system, alone in the sites of a layout.
type spread struct {
	layout
	network *netns.Sites
	clients []site

	idleRate float64 // bytes that cross sites in a second without load
}

// startSpreadEtcd runs a member in each site, with the timers that etcd's tuning guide asks for.
func (l *lab) startSpreadEtcd(ctx context.Context, s *spread) error {
	const peerPort = 2380
	var members []string
	for i, host := range s.network.Hosts {
		members = append(members, s.sites[i]+"=http://"+host.Address(peerPort))
	}
	dir, heartbeat := l.newDir(), max(100, s.longest().Milliseconds())
	for i, host := range s.network.Hosts {
		peer, endpoint := "http://"+host.Address(peerPort), "http://"+siteEtcdAddress
		if _, err := l.startOn(host, []string{l.etcdBinary, "--name", s.sites[i], "--data-dir", filepath.Join(dir, s.sites[i]),
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", strings.Join(members, ","),
			"--listen-client-urls", endpoint, "--advertise-client-urls", endpoint,
			"--heartbeat-interval", fmt.Sprint(heartbeat), "--election-timeout", fmt.Sprint(10 * heartbeat)}); err != nil {
			return err
		}
		c, err := l.dialEtcdIn(host)
		if err != nil {
			return err
		}
		s.clients = append(s.clients, site{etcd: c})
	}
	return await(ctx, s.moveEtcdLeader)
}

// moveEtcdLeader succeeds once the first site has the leader.
func (s *spread) moveEtcdLeader(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	var first uint64
	for i, c := range s.clients {
		status, err := c.etcd.Status(ctx, siteEtcdAddress)
		if err != nil {
			return err
		}
		if i == 0 {
			first = status.Header.MemberId
		}
		if status.Leader != status.Header.MemberId {
			continue
		}
		if i > 0 {
			_, err = c.etcd.MoveLeader(ctx, first)
		}
		return err
	}
	return errors.New("etcd has no leader")
}

func (l *lab) dialEtcdIn(host *netns.Host) (*clientv3.Client, error) {
	dial := func(ctx context.Context, _ string) (net.Conn, error) { return host.Dial(ctx, "tcp4", siteEtcdAddress) }
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{siteEtcdAddress}, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial)}})
	if err == nil {
		l.clients = append(l.clients, func() { _ = c.Close() })
	}
	return c, err
}

// startSpreadTagma runs the nodes, and a gateway with its own key in each site.
func (l *lab) startSpreadTagma(ctx context.Context, s *spread, v variant) error {
	const firstNodePort = 7400
	var addresses []string
	for id, at := range s.nodes {
		addresses = append(addresses, s.network.Hosts[at].Address(uint16(firstNodePort+id))+"@"+s.sites[at])
	}
	dir := l.newDir()
	if err := launch.Init(ctx, v.binary, dir, addresses, "--group-size", fmt.Sprint(int(s.groupSize)), "--clients", fmt.Sprint(len(s.sites)),
		"--set", "preferred-zone="+s.sites[0], "--set", "rebalance=off"); err != nil {
		return err
	}
	for id, at := range s.nodes {
		if _, err := l.startOn(s.network.Hosts[at], v.startArgs(dir, id)); err != nil {
			return err
		}
	}
	if err := await(ctx, func(ctx context.Context) error { return s.checkPrimaries(ctx, v.binary, dir) }); err != nil {
		return err
	}
	flags, err := staleReadFlags(ctx, v.binary)
	if err != nil {
		return err
	}
	for i, host := range s.network.Hosts {
		c, err := l.startGatewayIn(ctx, host, v.binary, clientDir(dir, i), flags)
		if err != nil {
			return err
		}
		s.clients = append(s.clients, c)
	}
	return nil
}

// checkPrimaries succeeds if the cluster is at rest, and all its primaries are in the first site.
func (s *spread) checkPrimaries(ctx context.Context, binary, dir string) error {
	status, err := outputOn[struct {
		Healthy, Settled bool
		Groups           []struct{ Group, Primary int }
	}](ctx, s.network.Hosts[0], binary, "status", "--dir", dir)
	if err != nil {
		return err
	}
	if !status.Healthy || !status.Settled {
		return errors.New("the cluster is not healthy and settled")
	}
	for _, g := range status.Groups {
		if g.Primary < 0 || s.nodes[g.Primary] != 0 {
			return fmt.Errorf("the primary of group %d is not in %s", g.Group, s.sites[0])
		}
	}
	return nil
}

// staleReadFlags returns the flags with which a binary's gateway reads from near replicas, if it can.
func staleReadFlags(ctx context.Context, binary string) ([]string, error) {
	const flag = "--stale-reads"
	help, err := exec.CommandContext(ctx, binary, "gateway", "--help").Output()
	if err != nil {
		return nil, fmt.Errorf("%s gateway --help: %w", binary, err)
	}
	if !bytes.Contains(help, []byte(flag)) {
		return nil, nil
	}
	return []string{flag, "5s"}, nil
}

func (l *lab) startGatewayIn(ctx context.Context, host *netns.Host, binary, dir string, flags []string) (site, error) {
	args := []string{binary, "gateway", "--dir", dir, "--listen", siteEtcdAddress, "--dynamodb-listen", siteDynamoAddress}
	if _, err := l.startOn(host, append(args, flags...)); err != nil {
		return site{}, err
	}
	e, err := outputOn[dynamoEndpoint](ctx, host, binary, "client", "credentials", "--dir", dir)
	if err != nil {
		return site{}, err
	}
	e.address, e.http = siteDynamoAddress, &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: dynamoCallers, DialContext: host.Dial}}
	l.clients = append(l.clients, e.http.CloseIdleConnections)
	c, err := l.dialEtcdIn(host)
	return site{c, &minimalClient{dynamoEndpoint: e}}, err
}
