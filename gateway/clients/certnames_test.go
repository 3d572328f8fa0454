package clients

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/node"
)

// clientCertificates returns a self-signed certificate for each common name, and a CA file with all of them.
func clientCertificates(t *testing.T, names ...string) (certificates map[string]tls.Certificate, caFile string) {
	certificates, caFile = map[string]tls.Certificate{}, filepath.Join(t.TempDir(), "ca.pem")
	var bundle []byte
	for _, name := range names {
		public, key, err := ed25519.GenerateKey(nil)
		check(t, err)
		template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(time.Hour)}
		der, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
		check(t, err)
		certificates[name] = tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
		bundle = append(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	check(t, os.WriteFile(caFile, bundle, 0o600))
	return certificates, caFile
}

// grantDelegate gives the first client of a cluster that has not started the delegate right.
func grantDelegate(t *testing.T, dir string) {
	paths, err := filepath.Glob(filepath.Join(dir, "*", files.GenesisFile))
	check(t, err)
	for _, file := range paths {
		g, err := files.ReadGenesis(file)
		check(t, err)
		g.Identities = map[string]files.GenesisIdentity{g.Clients[0]: {Rights: []string{"admin", "delegate"}}}
		check(t, files.ReplaceFile(file, g.Encode(), 0o600))
		if format, err := files.ReadFormat(filepath.Dir(file)); err == nil { // only nodes have one
			key, err := files.ReadKey(filepath.Join(filepath.Dir(file), files.KeyFile))
			check(t, err)
			check(t, os.RemoveAll(filepath.Dir(file)))
			check(t, node.Create(filepath.Dir(file), g, format.Node, key))
		}
	}
}

func TestHeavyCertificateNames(t *testing.T) {
	server, trust := serverCertificate(t)
	certificates, caFile := clientCertificates(t, "root", "reader", "writer", "stranger")
	server.ClientCertAuth, server.TrustedCAFile = true, caFile
	connect := func(t *testing.T, address, commonName, user string) *clientv3.Client {
		conf := &tls.Config{RootCAs: trust.RootCAs, Certificates: []tls.Certificate{certificates[commonName]}}
		return connectWith(t, clientv3.Config{Endpoints: []string{address}, TLS: conf, Username: user, Password: user})
	}
	scenario := func(t *testing.T, address string) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		prepare(t, connect(t, address, "root", "").ActiveConnection())
		reader := connect(t, address, "reader", "")
		put, err := connect(t, address, "writer", "").Put(ctx, string(k2), "v")
		check(t, err)
		if r := <-reader.Watch(ctx, string(k2), clientv3.WithRev(put.Header.Revision)); len(r.Events) != 1 {
			t.Errorf("the reader's watch: %v", r.Err())
		}
		// A password takes precedence over the certificate.
		for _, c := range []*clientv3.Client{reader, connect(t, address, "stranger", ""), connect(t, address, "root", "reader")} {
			_, err = c.Put(ctx, string(k2), "v")
			wantError(t, err, "permission denied")
		}
	}
	t.Run("etcd", func(t *testing.T) {
		addresses, _, _ := startEtcdPair(t, serveTLS(server))
		if scenario(t, addresses[0]); heavyPercent > 0 {
			checkSnapshotImports(t, connect(t, addresses[0], "root", ""))
		}
	})
	forEachTagma(t, func(t *testing.T, dir string, flags []string) {
		initTwoClients(t, dir)
		grantDelegate(t, dir)
		startTagmaIn(t, dir, flags...)
		if flags == nil {
			defer checkViewStays(t, dir)()
		}
		serve := []string{"--cert", server.CertFile, "--cert-key", server.KeyFile, "--cacert", caFile, "--client-cert-auth", "--timeout", "1m"}
		trusted, _ := startGateway(t, filepath.Join(dir, "client"), serve...)
		scenario(t, trusted)

		// Without the right, a certificate gains nothing from a password login at the same gateway.
		untrusted, _ := startGateway(t, filepath.Join(dir, "client-1"), serve...)
		_, err := connect(t, untrusted, "root", "root").Put(t.Context(), "a", "v")
		check(t, err)
		_, err = connect(t, untrusted, "root", "").Put(t.Context(), "a", "v")
		wantError(t, err, "delegate right")
	})
}
