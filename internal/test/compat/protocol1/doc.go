// Package protocol1 pins protocol version 1: the replies and state roots of a
// fixed workload must equal those of the release. It contains only tests.
//
// The tests use only the API that the release exports, and the golden files are
// written by running them against the released source (make golden). A difference
// means that this build would diverge from released nodes in a mixed group: gate
// the change on a later protocol version instead of editing the golden files.
package protocol1
