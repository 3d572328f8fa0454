package node_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"math/big"
	"os"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

func TestDialersStateTheNewestProtocol(t *testing.T) {
	if transport.Protocol != protocol.Newest {
		t.Errorf("dialers state version %d, and the build has %d", transport.Protocol, protocol.Newest)
	}
}

// dialAsRelease connects as v0.8 does, and returns the error of reading the greeting.
func dialAsRelease(t *testing.T, address string, key ed25519.PrivateKey) (*tls.Conn, error) {
	t.Helper()
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"tagma/1+pieces", "tagma/1"},
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}})
	if err == nil {
		t.Cleanup(func() { _ = conn.Close() }) // the node may have closed it
		err = conn.SetDeadline(time.Now().Add(time.Minute))
	}
	if err != nil {
		t.Fatal(err)
	}
	_, err = conn.Read(make([]byte, 1))
	return conn, err
}

func TestUpgradeCutsOffOnlyProgramsOfTheRelease(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.PreviousGenesis(1), node.Options{})
	address, current := c.Genesis.Nodes[0].Address, testcluster.Connect(t, c.Options)
	put := func(want int64) {
		t.Helper()
		if _, revision, err := current.Put(t.Context(), kv.Put{Key: []byte("k")}); err != nil || revision != want {
			t.Fatalf("a put of this build gives revision %d and %v, want %d", revision, err, want)
		}
	}
	put(2)
	lasting, err := dialAsRelease(t, address, c.Key("client"))
	if err != nil {
		t.Fatalf("before the upgrade, the release is not greeted: %v", err)
	}

	c.Upgrade()
	if _, err := io.Copy(io.Discard, lasting); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the release's connection outlasts the upgrade")
	}
	put(3)
	for _, name := range []string{"client", "operator"} {
		if _, err := dialAsRelease(t, address, c.Key(name)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("after the upgrade, the release's %s gets %v in place of a closed connection", name, err)
		}
	}
	if _, err := dialAsRelease(t, address, c.Key("node-0")); err != nil {
		t.Errorf("a node of the release is not greeted: %v", err)
	}
}
