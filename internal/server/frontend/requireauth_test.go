package frontend

import (
	"cmp"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// elsewhere counts as an address for other hosts, because only the lower-case name is known to be local. It resolves to loopback.
const elsewhere = "LOCALHOST:0"

func TestGatewayForOtherHostsRefusesCallsOnceAuthenticationIsDisabled(t *testing.T) {
	cluster := testcluster.New(kv.Machine{})
	defer cluster.Close()
	change := func(op kv.Access) {
		_, err := cluster.Client.As(kv.Root).Execute(t.Context(), op)
		must(t, err)
	}
	secret, err := client.NewSecret(t.Context(), kv.Root)
	must(t, err)
	change(kv.Access{Do: kv.UserAdd, User: kv.Root, Secret: secret})
	change(kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root})

	certificate := testcluster.NewCertificate(t)
	transport := &http.Transport{TLSClientConfig: caller(certificate, certificate)}
	defer transport.CloseIdleConnections()
	get := func(s *Server) (code int, body string) {
		response, err := (&http.Client{Transport: transport}).Get("https://" + strings.TrimPrefix(s.Addresses(), "https://") + "/v1/keys/absent")
		must(t, err)
		text, err := io.ReadAll(response.Body)
		must(t, cmp.Or(err, response.Body.Close()))
		return response.StatusCode, string(text)
	}
	start := func(o Options) (*Server, func()) {
		o.Cert, o.Key = certificate.File, certificate.KeyFile
		s, err := Open(t.Context(), cluster.Client, o)
		must(t, err)
		return s, s.Start()
	}

	change(kv.Access{Do: kv.AccessEnable})
	listening, stop := start(Options{Listen: elsewhere})
	defer stop()
	serving, stop := start(Options{Serve: []string{"default=" + elsewhere}})
	defer stop()
	_, err = cluster.Client.Login(t.Context(), kv.Root, kv.Root)
	must(t, err)
	change(kv.Access{Do: kv.AccessDisable})
	for flag, s := range map[string]*Server{"--listen": listening, "--serve": serving} {
		testcluster.Until(t, "a refusal at the address of "+flag, func() bool {
			code, body := get(s)
			return code == http.StatusForbidden && strings.Contains(body, "authentication is disabled")
		})
	}
}
