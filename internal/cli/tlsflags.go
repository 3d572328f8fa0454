package cli

import (
	"github.com/spf13/pflag"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/files"
)

// tlsFlags name the files of a listener with TLS.
type tlsFlags struct {
	prefix            string // of the flags' names
	cert, key, caCert string
}

// bind adds the flags. listener names the flag with the address.
func (t *tlsFlags) bind(f *pflag.FlagSet, prefix, listener string) {
	t.prefix = "--" + prefix
	f.StringVar(&t.cert, prefix+"cert", "", "TLS certificate `file` for "+listener+"; reloaded for each connection")
	f.StringVar(&t.key, prefix+"cert-key", "", "private key `file` of "+t.prefix+"cert")
	f.StringVar(&t.caCert, prefix+"cacert", "", "CA `file`; clients of "+listener+" must then present a certificate from it")
}

// open returns nil if none of the flags is set.
func (t *tlsFlags) open() (*files.ServerTLS, error) {
	if t.cert+t.key+t.caCert == "" {
		return nil, nil
	}
	next := "give " + t.prefix + "cert and " + t.prefix + "cert-key, as PEM files"
	if t.cert == "" || t.key == "" {
		return nil, usage(next, "TLS needs a certificate and its key")
	}
	conf, err := files.OpenServerTLS(t.cert, t.key, t.caCert)
	if err != nil {
		return nil, advice.Usage(next, "cannot set up TLS: %v", err)
	}
	return conf, nil
}
