// Package protocol4 pins protocol version 4: the replies and state roots of fixed workloads, and
// the fingerprint, must equal those that `make freeze` has recorded. It contains only tests.
//
// A difference means that this build would diverge from other nodes in a mixed group: gate the
// change on a later protocol version instead of recording the golden files again.
package protocol4
