package fleet

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"path/filepath"
	"time"
)

// The files of [Access].TLSDir. etcd's members and clients share one certificate.
const CAFile, CertFile, KeyFile = "ca.pem", "cert.pem", "key.pem"

// WriteCertificates creates those files, with P-256 keys.
func WriteCertificates(dir string) error {
	caKey, caErr := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err := errors.Join(caErr, err, os.MkdirAll(dir, 0o700)); err != nil {
		return err
	}
	expiry := time.Now().Add(24 * time.Hour)
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: "bench CA"}, NotAfter: expiry, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	leaf := &x509.Certificate{Subject: pkix.Name{CommonName: "bench"}, NotAfter: expiry, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}}
	caBytes, caErr := x509.CreateCertificate(rand.Reader, ca, ca, caKey.Public(), caKey)
	leafBytes, leafErr := x509.CreateCertificate(rand.Reader, leaf, ca, key.Public(), caKey)
	keyBytes, keyErr := x509.MarshalPKCS8PrivateKey(key)
	write := func(name, kind string, data []byte) error {
		return os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: data}), 0o600)
	}
	return errors.Join(caErr, leafErr, keyErr, write(CAFile, "CERTIFICATE", caBytes), write(CertFile, "CERTIFICATE", leafBytes), write(KeyFile, "PRIVATE KEY", keyBytes))
}

// clientTLS verifies the server's chain but not its name, because each host reaches it at another address.
func clientTLS(dir string) (*tls.Config, error) {
	own, ownErr := tls.LoadX509KeyPair(filepath.Join(dir, CertFile), filepath.Join(dir, KeyFile))
	ca, err := os.ReadFile(filepath.Join(dir, CAFile))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return &tls.Config{Certificates: []tls.Certificate{own}, InsecureSkipVerify: true, VerifyConnection: func(s tls.ConnectionState) error {
		_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots})
		return err
	}}, errors.Join(ownErr, err)
}
