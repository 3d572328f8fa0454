package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/tagma-db/tagma/bench/fleet"
)

const etcdMembers = 3

// etcdFleet is an etcd cluster, with mutual TLS on all connections or with none.
type etcdFleet struct {
	*system
	lab    *lab
	tlsDir string
	peers  []string // addresses, by member
	admin  *clientv3.Client
}

func (l *lab) startEtcdFleet(name string, secure bool) (_ *fleetServers, err error) {
	e := &etcdFleet{system: &system{name: name, dir: l.newDir()}, lab: l}
	if secure {
		e.tlsDir = filepath.Join(e.dir, "tls")
		if err := fleet.WriteCertificates(e.tlsDir); err != nil {
			return nil, err
		}
	}
	addresses, err := l.addresses(2 * etcdMembers)
	if err != nil {
		return nil, err
	}
	e.addresses, e.peers = addresses[:etcdMembers], addresses[etcdMembers:]
	for id := range etcdMembers {
		if err := l.start(e.system, e.command(id, "new")...); err != nil {
			return nil, err
		}
	}
	config, err := e.access(0).EtcdConfig()
	if err != nil {
		return nil, err
	}
	config.DialOptions = []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		return l.loopback.Dial(ctx, "tcp", address)
	})}
	if e.admin, err = clientv3.New(config); err != nil {
		return nil, err
	}
	l.clients = append(l.clients, func() { _ = e.admin.Close() })
	return &fleetServers{e.system, e, l, make([]cost, etcdMembers)}, nil
}

func (e *etcdFleet) url(address string) string {
	if e.tlsDir != "" {
		return "https://" + address
	}
	return "http://" + address
}

// command starts a member of a cluster whose state is new or existing.
func (e *etcdFleet) command(id int, state string) []string {
	var cluster []string
	for i, peer := range e.peers {
		cluster = append(cluster, fmt.Sprintf("m%d=%s", i, e.url(peer)))
	}
	name, peer := fmt.Sprint("m", id), e.url(e.peers[id])
	args := []string{e.lab.etcdBinary, "--name", name, "--data-dir", filepath.Join(e.dir, name+"-"+state),
		"--listen-client-urls", e.url(e.lab.listenAddress(e.addresses[id])), "--advertise-client-urls", e.url(e.addresses[id]),
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
		"--initial-cluster", strings.Join(cluster, ","), "--initial-cluster-state", state}
	if e.tlsDir == "" {
		return args
	}
	for _, side := range []string{"--", "--peer-"} {
		args = append(args, side+"client-cert-auth", side+"trusted-ca-file", filepath.Join(e.tlsDir, fleet.CAFile),
			side+"cert-file", filepath.Join(e.tlsDir, fleet.CertFile), side+"key-file", filepath.Join(e.tlsDir, fleet.KeyFile))
	}
	return args
}

func (e *etcdFleet) access(int) fleet.Access {
	return fleet.Access{Servers: slices.Clone(e.addresses), TLSDir: e.tlsDir}
}

func (e *etcdFleet) status(ctx context.Context, id int) (*clientv3.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return e.admin.Status(ctx, e.addresses[id])
}

func (e *etcdFleet) primary(ctx context.Context) (int, error) {
	for id := range e.addresses {
		if status, err := e.status(ctx, id); err == nil && status.Leader == status.Header.MemberId {
			return id, nil
		}
	}
	return 0, errors.New("etcd has no leader")
}

func (e *etcdFleet) ready(ctx context.Context, id int) error {
	status, err := e.status(ctx, id)
	if err == nil && status.Leader == 0 {
		err = fmt.Errorf("member %d has no leader", id)
	}
	return err
}

func (e *etcdFleet) replace(ctx context.Context, id int) ([]string, error) {
	list, err := e.admin.MemberList(ctx)
	if err != nil {
		return nil, err
	}
	// etcd refuses both steps until its members have been connected for 5 s.
	for _, member := range list.Members {
		if member.Name == fmt.Sprint("m", id) {
			err = await(ctx, func(ctx context.Context) error {
				_, err := e.admin.MemberRemove(ctx, member.ID)
				return err
			})
		}
	}
	if err != nil {
		return nil, err
	}
	return e.command(id, "existing"), await(ctx, func(ctx context.Context) error {
		_, err := e.admin.MemberAdd(ctx, []string{e.url(e.peers[id])})
		return err
	})
}
