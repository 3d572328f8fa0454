package files

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/input"
)

const certificateCheckInterval = time.Minute

// ServerTLS is the TLS files of a listener. It reads them again for each connection, so a
// renewal needs no restart. A nil *ServerTLS stands for a listener without TLS.
type ServerTLS struct {
	certFile, keyFile, caFile string

	mu      sync.Mutex
	caText  []byte         // the last usable content of caFile, kept because parsing a bundle is slow
	cas     *x509.CertPool // parsed from caText
	corrupt int            // certificates of caText that are not in cas
}

// OpenServerTLS checks that the files can be loaded. If caFile is not empty, clients must
// present a certificate of one of its authorities.
func OpenServerTLS(certFile, keyFile, caFile string) (*ServerTLS, error) {
	s := &ServerTLS{certFile: certFile, keyFile: keyFile, caFile: caFile}
	if _, err := s.Certificate(); err != nil {
		return nil, err
	}
	if _, err := s.authorities(); err != nil {
		return nil, err
	}
	return s, nil
}

// Certificate reads the listener's own certificate.
func (s *ServerTLS) Certificate() (*tls.Certificate, error) {
	pair, err := ReadKeyPair(s.certFile, s.keyFile)
	return &pair, err
}

// authorities reads the CA file, if there is one. With an error it returns the previous
// authorities, so that a file that is empty while it is rewritten locks nobody out.
func (s *ServerTLS) authorities() (*x509.CertPool, error) {
	if s.caFile == "" {
		return nil, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	text, err := input.ReadText(s.caFile, MaxCertificate)
	if err != nil || s.cas != nil && bytes.Equal(text, s.caText) {
		return s.cas, err
	}
	pool, corrupt, err := ParseAuthority(s.caFile, text)
	if err == nil {
		s.caText, s.cas, s.corrupt = text, pool, corrupt
	}
	return s.cas, err
}

// Config returns the listener's configuration. A caller that adapts it must also adapt the
// results of its GetConfigForClient.
func (s *ServerTLS) Config() *tls.Config {
	if s == nil {
		return nil
	}
	conf := &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.Certificate() }}
	if s.caFile != "" {
		conf.ClientAuth = tls.RequireAndVerifyClientCert
		conf.ClientCAs, _ = s.authorities() // Watch reports the error
		conf.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return s.Config(), nil }
	}
	return conf
}

// Watch warns of files that cannot be loaded and of a certificate outside its validity
// period, at once and then every minute until stop is called.
func (s *ServerTLS) Watch(log *slog.Logger) (stop func()) {
	if s == nil {
		return func() {}
	}
	s.check(log)
	ctx, cancel := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	watching.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(certificateCheckInterval):
				s.check(log)
			}
		}
	})
	return func() {
		cancel()
		watching.Wait()
	}
}

func (s *ServerTLS) check(log *slog.Logger) {
	switch pair, err := s.Certificate(); {
	case err != nil:
		log.Warn("cannot load the TLS certificate, so new connections fail; install a certificate and its key", "file", s.certFile, "key_file", s.keyFile, "error", err)
	case time.Now().After(pair.Leaf.NotAfter):
		log.Warn("the TLS certificate has expired, so clients refuse it; renew it", "file", s.certFile, "not_after", pair.Leaf.NotAfter)
	case time.Now().Before(pair.Leaf.NotBefore):
		log.Warn("the TLS certificate is not valid yet; check the clocks of this host and the issuer", "file", s.certFile, "not_before", pair.Leaf.NotBefore)
	}
	if _, err := s.authorities(); err != nil {
		log.Warn("cannot load the CA file, so its previous authorities still apply; replace the file", "file", s.caFile, "error", err)
	} else if corrupt := s.corruptAuthorities(); corrupt > 0 {
		log.Warn("the CA file has corrupt certificates, whose clients are refused; replace them", "file", s.caFile, "corrupt", corrupt)
	}
}

func (s *ServerTLS) corruptAuthorities() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.corrupt
}
