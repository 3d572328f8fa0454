// Package protocol8 pins protocol version 8: the replies and state roots of fixed workloads, and
// the fingerprint, must equal those of commit 4b7db68. It contains only tests.
//
// The golden files are written by running the tests against that commit's source (make golden).
// A difference means that this build would diverge from nodes of v0.8 in a mixed group: gate the
// change on a later protocol version instead of editing the golden files.
package protocol8
