package clients

import (
	"crypto/x509"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// TestElsewhere has a gateway serve all addresses: clients with a certificate may call, as
// gRPC and as JSON, nobody else.
func TestElsewhere(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "demo")
	startTagmaIn(t, dir)
	own, err := transport.SelfCert(zap.NewNop(), t.TempDir(), []string{"127.0.0.1:0"}, 1, x509.ExtKeyUsageClientAuth)
	check(t, err)
	g := testcluster.NewCLI(t, binary).Start("gateway", "--dir", dir, "--listen", "0.0.0.0:0", "--cert", own.CertFile, "--cert-key", own.KeyFile, "--cacert", own.CertFile)
	_, port, _ := strings.Cut(g.Stderr.Next(), "[::]:")
	address := "127.0.0.1:" + strings.SplitN(port, ";", 2)[0]

	own.TrustedCAFile = own.CertFile
	conf, err := own.ClientConfig()
	check(t, err)
	known, err := clientv3.New(clientv3.Config{Endpoints: []string{address}, TLS: conf, DialTimeout: time.Minute})
	check(t, err)
	defer known.Close()
	put, err := known.Put(t.Context(), "a", "1")
	check(t, err)
	members, err := known.MemberList(t.Context())
	if check(t, err); members.Members[0].ClientURLs[0] != "https://"+address {
		t.Errorf("clients are sent to %v", members.Members[0].ClientURLs)
	}
	answer, err := (&http.Client{Transport: &http.Transport{TLSClientConfig: conf, ForceAttemptHTTP2: true}}).Get("https://" + address + "/v1/keys/a")
	check(t, err)
	defer answer.Body.Close()
	if text, err := io.ReadAll(answer.Body); err != nil || string(text) != "1" {
		t.Errorf("revision %d is read as %q: %v", put.Header.Revision, text, err)
	}

	unknown := conf.Clone()
	unknown.Certificates, unknown.GetClientCertificate = nil, nil
	if answer, err := (&http.Client{Transport: &http.Transport{TLSClientConfig: unknown}}).Get("https://" + address + "/livez"); err == nil {
		answer.Body.Close()
		t.Error("a client without a certificate is answered")
	}
	if answer, err := http.Get("http://" + address + "/livez"); err == nil && answer.StatusCode == http.StatusOK {
		answer.Body.Close()
		t.Error("a client is answered in clear")
	}
}
