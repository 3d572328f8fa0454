package transport

import (
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// When a node gets a new key, every client first dials it with the old one. A client can tell only after the server
// has paid for the handshake, so a thousand clients behind one address would put that address into debt for minutes,
// and keep out those of them that know the new key. A client therefore names the key that it wants in its hello:
//
//  1. It offers an ALPN name that is never negotiated, with the first bytes of the key.
//  2. A server that has another key answers with an alert, before the connection gets a turn or costs a signature.
//
// The name authenticates nothing: the client still checks the key that the server proves.
const (
	wantedPrefix = "tagma/1+key="
	wantedBytes  = 8
)

// otherKeyAlert is the record of a fatal unrecognized_name. crypto/tls sends that alert only after the key exchange.
var otherKeyAlert = []byte{21, 3, 3, 0, 2, 2, 112}

var (
	errWantsOtherKey = errors.New("the client expects another key at this address, such as this node's previous one")
	errHasOtherKey   = fmt.Errorf("%w: the node at this address has another key", errKey)
)

// wantedName returns the ALPN name of a key.
func wantedName(key Key) string { return wantedPrefix + hex.EncodeToString(key[:wantedBytes]) }

// wantsOtherKey reports whether the ALPN names of a hello ask for another key than own.
func wantsOtherKey(offered []string, own Key) bool {
	at := slices.IndexFunc(offered, func(name string) bool { return strings.HasPrefix(name, wantedPrefix) })
	return at >= 0 && offered[at] != wantedName(own)
}
