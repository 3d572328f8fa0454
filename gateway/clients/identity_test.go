package clients

import (
	"context"
	"crypto/tls"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"

	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// initTwoClients creates a demo cluster with the client directories client and client-1.
func initTwoClients(t *testing.T, dir string) {
	testcluster.NewCLI(t, binary).Init(dir, 4, "--demo", "--clients", "2")
}

func connectWith(t *testing.T, cfg clientv3.Config) *clientv3.Client {
	cfg.DialTimeout, cfg.Logger = time.Minute, zap.NewNop()
	c, err := clientv3.New(cfg)
	check(t, err)
	t.Cleanup(func() { _ = c.Close() }) // it reports its own cancellation
	return c
}

// serverCertificate returns a certificate for loopback, and a client configuration that trusts it.
func serverCertificate(t *testing.T) (transport.TLSInfo, *tls.Config) {
	server, err := transport.SelfCert(zap.NewNop(), t.TempDir(), []string{"127.0.0.1:0"}, 1)
	check(t, err)
	trust, err := transport.TLSInfo{TrustedCAFile: server.CertFile}.ClientConfig()
	check(t, err)
	return server, trust
}

func serveTLS(server transport.TLSInfo) func(*embed.Config) {
	return func(cfg *embed.Config) {
		cfg.ListenClientUrls[0].Scheme, cfg.ClientTLSInfo, cfg.EnableGRPCGateway = "https", server, false
	}
}

// TestHeavyOneLogin uses one password login at two endpoints, over TLS without client
// certificates. The gateways have separate client keys. The user has 40 roles.
func TestHeavyOneLogin(t *testing.T) {
	server, trust := serverCertificate(t)
	scenario := func(t *testing.T, addresses []string) (root *clientv3.Client) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		anonymous := connectWith(t, clientv3.Config{Endpoints: addresses[:1], TLS: trust})
		prepare(t, anonymous.ActiveConnection())
		_, err := anonymous.Put(ctx, string(k2), "v")
		wantError(t, err, "user name is empty")
		root = connectWith(t, clientv3.Config{Endpoints: addresses[:1], TLS: trust, Username: "root", Password: "root"})
		for i := range 39 {
			_, err = root.RoleAdd(ctx, strconv.Itoa(i))
			check(t, err)
			_, err = root.UserGrantRole(ctx, "writer", strconv.Itoa(i))
			check(t, err)
		}
		// A member of etcd that has yet to apply those grants refuses a write, so a read makes it catch up.
		_, err = connectWith(t, clientv3.Config{Endpoints: addresses[1:], TLS: trust, Username: "root", Password: "root"}).Get(ctx, string(k2))
		check(t, err)
		login, err := anonymous.Authenticate(ctx, "writer", "writer")
		check(t, err)
		began := time.Now()
		for _, address := range addresses {
			store := pb.NewKVClient(connectWith(t, clientv3.Config{Endpoints: []string{address}, TLS: trust, Token: login.Token}).ActiveConnection())
			_, err = store.Put(ctx, &pb.PutRequest{Key: k2})
			check(t, err)
			_, err = store.Put(ctx, &pb.PutRequest{Key: []byte("z")})
			wantError(t, err, "permission denied")
		}
		both := connectWith(t, clientv3.Config{Endpoints: addresses, TLS: trust, Username: "writer", Password: "writer"})
		for range 10 {
			_, err = both.Put(ctx, string(k2), "v")
			check(t, err)
		}
		t.Logf("a login and 14 puts: %.2f s", time.Since(began).Seconds())
		return root
	}
	t.Run("etcd", func(t *testing.T) {
		addresses, _, _ := startEtcdPair(t, serveTLS(server))
		if root := scenario(t, addresses); heavyPercent > 0 {
			checkSnapshotImports(t, root)
		}
	})
	forEachTagma(t, func(t *testing.T, dir string, flags []string) {
		initTwoClients(t, dir)
		startTagmaIn(t, dir, flags...)
		if flags == nil {
			defer checkViewStays(t, dir)()
		}
		g, err := files.ReadGenesis(filepath.Join(dir, "client", files.GenesisFile))
		check(t, err)
		commands(t, dir).Output("client", "add", g.Clients[1], "--rights", "admin,proofs") // users are changed through both gateways
		var addresses []string
		for _, name := range []string{"client", "client-1"} {
			address, _ := startGateway(t, filepath.Join(dir, name), "--cert", server.CertFile, "--cert-key", server.KeyFile, "--timeout", "1m")
			addresses = append(addresses, address)
		}
		// The name is invalid, so nothing could listen even if the check were missing.
		cli{dir}.expect(t, "", 2, "authentication is disabled", "gateway", "--listen", "no host:0", "--cert", server.CertFile, "--cert-key", server.KeyFile)
		scenario(t, addresses)
	})
}

// checkViewStays returns a function that fails the test if the view has changed since.
func checkViewStays(t *testing.T, dir string) func() {
	s := &heavyServer{dir: dir}
	before := s.view(t)
	return func() {
		if after := s.view(t); after != before {
			t.Errorf("the view changed from %d to %d without a fault", before, after)
		}
	}
}
