package files

import (
	"crypto/tls"
	"crypto/x509"
	"strings"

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
	pool, _, err := ParseAuthority(path, pem)
	return pool, err
}

// bundleLines repairs the line ends of PEM files that were joined, which may each have a
// byte order mark or lack their last newline. Package pem would silently skip their certificates.
var bundleLines = strings.NewReplacer("\ufeff", "\n", "\r\n", "\n", "\r", "\n", "CERTIFICATE----------BEGIN", "CERTIFICATE-----\n-----BEGIN")

// ParseAuthority skips corrupt certificates and counts them. It fails if no other is left.
func ParseAuthority(path string, pem []byte) (pool *x509.CertPool, corrupt int, _ error) {
	const begin = "\n-----BEGIN CERTIFICATE-----"
	pool = x509.NewCertPool()
	var text strings.Builder
	for line := range strings.Lines(bundleLines.Replace(string(pem))) {
		text.WriteString("\n" + strings.TrimSpace(line)) // as when it was pasted from YAML
	}
	blocks := strings.Split(text.String(), begin)[1:]
	for _, block := range blocks {
		if !pool.AppendCertsFromPEM([]byte(begin + block)) {
			corrupt++
		}
	}
	if corrupt == len(blocks) {
		return nil, corrupt, advice.Usage("name a PEM file", "%s holds no certificate", path)
	}
	return pool, corrupt, nil
}
