package transport

import (
	"crypto"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"errors"
	"net/url"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// A key that needs a person's confirmation for each signature connects through a temporary key:
//
//  1. The dialer adds delegationOffer to its ALPN names.
//  2. A server that accepts delegations names its cluster as the only certificate authority.
//  3. The dialer presents a certificate of the temporary key, which carries the delegation for that cluster.
//     If the server has named no cluster, the handshake fails, so that no server can cause prompts.
//  4. The server verifies the delegation, and the link belongs to the key that signed it until it expires.
const (
	delegationOffer  = "tagma/1+delegation" // never the negotiated protocol
	delegationScheme = "tagma-delegation"   // of the certificate's URI, which has the delegating key and its auth.Delegation
)

var (
	errDelegation        = errors.New("the delegation is not signed by an operator for this cluster")
	errDelegationExpired = errors.New("the delegation is not in force; check the clocks of both hosts")
	errNoDelegations     = errors.New("the server accepts no temporary key")
)

// Delegations returns the temporary key for the cluster that a server has named. known says that the
// server has proven the key that the link wants; any other server may be lying.
type Delegations func(cluster wire.Digest, known bool) (ed25519.PrivateKey, *auth.Delegation, error)

// NewDelegatingIdentity returns the identity of a key that signs no handshake itself. It can dial, but not serve.
func NewDelegatingIdentity(key crypto.Signer, d Delegations) (*Identity, error) {
	id, err := NewSignerIdentity(key)
	if err == nil {
		id.delegations = d
	}
	return id, err
}

// offerDelegation prepares the configuration of one link.
func (id *Identity) offerDelegation(config *tls.Config, known bool) {
	config.NextProtos = append(config.NextProtos, delegationOffer)
	config.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		cluster, named := namedCluster(request.AcceptableCAs)
		if !named {
			return nil, errNoDelegations
		}
		temporary, d, err := id.delegations(cluster, known)
		if err != nil {
			return nil, err
		}
		uri := &url.URL{Scheme: delegationScheme, Opaque: hex.EncodeToString(slices.Concat(id.key[:], d.Encode()))}
		delegated, err := newIdentity(temporary, temporary, uri)
		if err != nil {
			return nil, err
		}
		return &delegated.certificate, nil
	}
}

// delegationConfig is serverConfig for the dialers that offer a delegation. Others must not get it,
// because they would withhold a certificate that the named authority has not issued.
func (id *Identity) delegationConfig(cluster wire.Digest) *tls.Config {
	name, err := asn1.Marshal(pkix.Name{CommonName: hex.EncodeToString(cluster[:])}.ToRDNSequence())
	if err != nil {
		panic("transport: a name of hexadecimal digits does not encode")
	}
	config := id.serverConfig()
	config.ClientCAs = x509.NewCertPool()
	config.ClientCAs.AddCert(&x509.Certificate{Raw: name, RawSubject: name})
	return config
}

// namedCluster reads what delegationConfig has written: the digits end the encoded name.
func namedCluster(authorities [][]byte) (cluster wire.Digest, ok bool) {
	digits := hex.EncodedLen(len(cluster))
	if len(authorities) != 1 || len(authorities[0]) < digits {
		return cluster, false
	}
	_, err := hex.Decode(cluster[:], authorities[0][len(authorities[0])-digits:])
	return cluster, err == nil
}

// decodeDelegation reads the opaque part of a certificate's URI.
func decodeDelegation(text string) (by auth.PublicKey, _ *auth.Delegation, _ error) {
	if len(text) != hex.EncodedLen(len(by)+auth.DelegationSize) {
		return by, nil, wire.ErrMalformed
	}
	raw, err := hex.DecodeString(text)
	if err != nil {
		return by, nil, wire.ErrMalformed
	}
	d, err := auth.DecodeDelegation(raw[len(by):])
	return auth.PublicKey(raw[:len(by)]), d, err
}

// principal returns the key for which a connection acts, given the one that it has proven, and
// until when it may do so. That time is zero without a delegation.
func (s *Server) principal(certificate *x509.Certificate, proven Key) (_ Key, expires time.Time, _ error) {
	if len(certificate.URIs) == 0 || certificate.URIs[0].Scheme != delegationScheme {
		return proven, expires, nil
	}
	by, d, err := decodeDelegation(certificate.URIs[0].Opaque)
	switch {
	case err != nil || s.options.MayDelegate == nil:
		return proven, expires, errDelegation
	case d.Key != proven:
		return proven, expires, errDelegation
	case !s.options.MayDelegate(by):
		return proven, expires, errDelegation
	case !d.SignedBy(auth.Ed25519{}, s.options.Cluster, by):
		return proven, expires, errDelegation
	case !d.InForce(time.Now().UnixMilli()):
		return by, expires, errDelegationExpired
	}
	return by, time.UnixMilli(d.Expires), nil
}
