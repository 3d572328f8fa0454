package console

import (
	"crypto/tls"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
)

func TestOriginLearnsItsNameWithClientCertificates(t *testing.T) {
	c, o := testcluster.NewCertificate(t, "console.test"), new(origin)
	server, err := files.OpenServerTLS(c.File, c.KeyFile, c.File)
	if err != nil {
		t.Fatal(err)
	}
	conf, err := o.watch(server.Config()).GetConfigForClient(nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := conf.GetCertificate(nil); err != nil || !o.knows("console.test:7380") || conf.ClientAuth != tls.RequireAndVerifyClientCert {
		t.Errorf("name known: %v; %v; error: %v", o.knows("console.test:7380"), conf.ClientAuth, err)
	}
}
