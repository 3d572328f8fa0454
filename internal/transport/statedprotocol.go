package transport

import (
	"errors"
	"strconv"
	"strings"
)

// A program cannot read the results of a protocol version that it lacks, so a server must be able to turn it away:
//
//  1. A dialer offers an ALPN name that is never negotiated, with the newest version that its build knows.
//  2. Once the key is proven, the server asks ServerOptions.AllowProtocol.
//  3. If that refuses, it closes the connection without a greeting, as it does for a revoked key. Every
//     released client takes that as final, and none of its frames has been read.
//
// For example, a client of v0.8 offers no such name, so it counts as version 8. The name authenticates
// nothing: a program that claims too much only gets answers that it cannot decode.
const (
	// Protocol is protocol.Newest, which lies above this package.
	Protocol = 9

	unstatedProtocol = 8
	protocolPrefix   = "tagma/1+protocol="
)

var errOutdated = errors.New("the program lacks the cluster's protocol version")

// protocolName returns the ALPN name of a version.
func protocolName(version int) string { return protocolPrefix + strconv.Itoa(version) }

// statedProtocol returns the version that the ALPN names of a hello state.
func statedProtocol(offered []string) int {
	for _, name := range offered {
		if text, ok := strings.CutPrefix(name, protocolPrefix); ok {
			if version, err := strconv.ParseUint(text, 10, 16); err == nil {
				return int(version)
			}
		}
	}
	return unstatedProtocol
}

// Protocol returns the newest protocol version that the dialer of an accepted link knows.
func (l *Link) Protocol() int { return l.protocol }
