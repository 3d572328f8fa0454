package etcdmigrate

import (
	"crypto/tls"
	"strings"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/files"
)

// Endpoint is a running etcd as the flags of `tagma import etcd` name it.
type Endpoint struct {
	URL               string // or a bare HOST:PORT
	CACert, Cert, Key string // files; may be empty
}

// address reads the endpoint, which may be a URL as etcdctl takes it.
func (e *Endpoint) address() (address string, encrypted bool, err error) {
	scheme, address, found := strings.Cut(e.URL, "://")
	wanted := e.CACert != "" || e.Cert != ""
	switch {
	case !found:
		return e.URL, wanted, nil
	case scheme == "http" && wanted:
		return "", false, advice.Usage("use https://, or omit the certificates", "--endpoint %s is without TLS, and certificates are given", e.URL)
	case scheme == "http" || scheme == "https":
		return strings.TrimSuffix(address, "/"), scheme == "https", nil
	}
	return "", false, advice.Usage("give one like http://10.0.0.5:2379", "--endpoint %s is neither an address nor an http URL", e.URL)
}

// Source reads the certificates. The caller adds the user, if there is one.
func (e *Endpoint) Source() (*Source, error) {
	address, encrypted, err := e.address()
	if err != nil {
		return nil, err
	}
	etcd := &Source{Address: address}
	if encrypted {
		etcd.TLS = &tls.Config{}
	}
	if e.CACert != "" {
		if etcd.TLS.RootCAs, err = files.ReadAuthority(e.CACert); err != nil {
			return nil, err
		}
	}
	if e.Cert != "" {
		pair, err := files.ReadKeyPair(e.Cert, e.Key)
		if err != nil {
			return nil, advice.Wrap(err, "check --cert and --cert-key", "cannot load the client certificate: %v", err)
		}
		etcd.TLS.Certificates = []tls.Certificate{pair}
	}
	return etcd, nil
}
