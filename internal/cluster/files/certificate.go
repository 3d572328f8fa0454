package files

import (
	"crypto/tls"
	"crypto/x509"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/input"
)

// MaxCertificate bounds a TLS certificate, key or CA file, in bytes.
const MaxCertificate = 1 << 20

// ReadKeyPair is tls.LoadX509KeyPair with a limit on both files.
func ReadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := input.ReadText(certFile, MaxCertificate)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := input.ReadText(keyFile, MaxCertificate)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// ReadAuthority reads whose certificates are believed.
func ReadAuthority(path string) (*x509.CertPool, error) {
	pem, err := input.ReadText(path, MaxCertificate)
	if err != nil {
		return nil, err
	}
	return parseAuthority(path, pem)
}

func parseAuthority(path string, pem []byte) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, advice.Usage("name a PEM file", "%s holds no certificate", path)
	}
	return pool, nil
}
