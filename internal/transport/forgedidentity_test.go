package transport

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"net/url"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
)

func TestDelegationNeedsItsEncodingAndAServerThatTakesIt(t *testing.T) {
	by, temporary := auth.NewSigner(privateKey(1)), auth.NewSigner(privateKey(3)).Public()
	d := auth.Delegate(by, delegationCluster, temporary, time.Now().Add(time.Hour).UnixMilli())
	valid := by.Public().String() + hex.EncodeToString(d.Encode())
	for name, x := range map[string]struct {
		text        string
		mayDelegate func(Key) bool
		want        error
	}{
		"a valid one":           {valid, everyKey, nil},
		"a server without them": {valid, nil, errDelegation},
		"a short one":           {valid[2:], everyKey, errDelegation},
		"not hexadecimal":       {"zz" + valid[2:], everyKey, errDelegation},
	} {
		s := &Server{options: ServerOptions{Cluster: delegationCluster, MayDelegate: x.mayDelegate}}
		key, _, err := s.principal(&x509.Certificate{URIs: []*url.URL{{Scheme: delegationScheme, Opaque: x.text}}}, temporary)
		if !errors.Is(err, x.want) || (key == by.Public()) != (x.want == nil) {
			t.Errorf("%s: the connection acts for %x: %v", name, key, err)
		}
	}
}

func TestOnlyAnEd25519KeyIsAnIdentity(t *testing.T) {
	if _, err := NewSignerIdentity(ecdsaCertificate(t).PrivateKey.(crypto.Signer)); !errors.Is(err, errKeyType) {
		t.Errorf("our own ECDSA key: %v", err)
	}
	if _, err := provenKey(tls.ConnectionState{NegotiatedProtocol: wireVersion}); !errors.Is(err, errKeyType) {
		t.Errorf("a peer without a certificate: %v", err)
	}
}
