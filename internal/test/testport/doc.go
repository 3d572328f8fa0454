// Package testport reserves loopback ports for tests that must know an address
// before a server listens on it, or that restart a server. Only tests and package servicetest import it.
//
// Listening on port 0 and closing the listener is a race: the kernel may give that
// port to any other socket. These ports lie below the ephemeral range and below the
// ports of tagma demo. Each is locked against other tests, in any process, by holding
// the UDP port of the same number.
package testport
