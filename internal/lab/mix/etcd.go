package mix

import (
	"context"
	"errors"
	"os/exec"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

// gateway serves the vault to etcd clients for the whole run.
type gateway struct {
	process *launch.Process
	conn    *grpc.ClientConn
}

func (r *run) startGateway() (*gateway, error) {
	address := r.host + ":7379"
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		return nil, err
	}
	process, err := r.serve("gateway", r.vault.name, address)
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return &gateway{process, conn}, nil
}

// serve starts a gateway for a keyspace, with a new client directory.
func (r *run) serve(dir, keyspace, address string) (*launch.Process, error) {
	if err := copyDir(r.path(dir), r.path(firstCluster, "client")); err != nil {
		return nil, err
	}
	cmd := r.program("gateway", "--dir", dir, "--keyspace", keyspace, "--listen", address)
	return launch.Start(cmd, r.path(dir+".log"), (*exec.Cmd).Start)
}

func (g *gateway) close() {
	_ = g.conn.Close() // it fails only the second time
	g.process.Kill()
}

// etcdCalls writes and reads as a user whose role covers only the ledger keys.
func (r *run) etcdCalls() step {
	var token string
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 2*callTimeout)
		defer cancel()
		if token == "" {
			login, err := etcdserverpb.NewAuthClient(r.gateway.conn).Authenticate(ctx, &etcdserverpb.AuthenticateRequest{Name: clerk, Password: password})
			if err != nil {
				return err
			}
			token = login.Token
		}
		err := r.actAsClerk(metadata.AppendToOutgoingContext(ctx, "token", token), etcdserverpb.NewKVClient(r.gateway.conn))
		if err != nil {
			token = ""
		}
		return err
	}
}

func (r *run) actAsClerk(ctx context.Context, c etcdserverpb.KVClient) error {
	key, value := r.vault.randomKey(), r.unique("v")
	end := r.vault.ledger.Write(key, value)
	if _, err := c.Put(ctx, &etcdserverpb.PutRequest{Key: []byte(key), Value: []byte(value)}); err != nil {
		return err // the outcome stays unknown
	}
	end(model.Done)
	if _, err := c.Put(ctx, &etcdserverpb.PutRequest{Key: []byte("forbidden")}); err == nil && !r.vault.lossy.Load() {
		return model.Revocation.Violated("an etcd user has written outside its role")
	}
	called := model.Now()
	reply, err := c.Range(ctx, &etcdserverpb.RangeRequest{Key: []byte(ledgerPrefix), RangeEnd: kv.Prefix([]byte(ledgerPrefix)).End})
	if err != nil {
		return err
	}
	found := map[string]string{}
	for _, p := range reply.Kvs {
		found[string(p.Key)] = string(p.Value)
	}
	return r.vault.ledger.CheckAll(found, model.Since(called))
}
