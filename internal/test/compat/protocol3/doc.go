// Package protocol3 pins protocol version 3: the replies and state roots of fixed workloads, the
// fingerprint, and a stored cluster that every later build must open. It contains only tests.
//
// scripts/freeze.sh has recorded them. A difference means that this build would diverge from
// other nodes of version 3, or lose their data: gate the change on a later protocol version
// instead of recording again.
package protocol3
