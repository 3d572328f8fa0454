// Package protocol4 pins protocol version 4: the replies and state roots of fixed workloads, and
// the fingerprint, must equal those of commit e8da1be. It contains only tests.
//
// The golden files are written by running the tests against that commit's source (make golden).
// A difference means that this build would diverge from released nodes in a mixed group: gate the
// change on a later protocol version instead of editing the golden files.
package protocol4
