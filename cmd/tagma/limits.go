package main

import (
	"crypto/tls"

	"github.com/tagma-db/tagma/internal/base/input"
)

// Limits on what commands read, in bytes. `tagma config explain` prints them.
const (
	maxTxnText    = 8 << 20 // escapes make the text longer than the transaction
	maxReplayFile = 64 << 20
	maxSmallFile  = 1 << 20 // certificates, and the small files of a cluster's directory
)

// loadKeyPair is tls.LoadX509KeyPair with a limit on both files.
func loadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := input.ReadText(certFile, maxSmallFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := input.ReadText(keyFile, maxSmallFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}
