package files

import "crypto/tls"

// ServerTLS returns the configuration of a listener. It reads the certificate again for each
// connection, so a renewal needs no restart. If caFile is not empty, clients must present a
// certificate of that authority.
func ServerTLS(certFile, keyFile, caFile string) (*tls.Config, error) {
	conf := &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		pair, err := ReadKeyPair(certFile, keyFile)
		return &pair, err
	}}
	_, err := conf.GetCertificate(nil)
	if err == nil && caFile != "" {
		conf.ClientAuth = tls.RequireAndVerifyClientCert
		conf.ClientCAs, err = ReadAuthority(caFile)
	}
	if err != nil {
		return nil, err
	}
	return conf, nil
}
