// Package fingerprint measures what this build computes at a protocol version.
//
// A version number is only a claim: a patched or unreleased build may carry the
// same number and compute other state roots, and the replicas that it outvotes
// would then look like liars. So a node executes a short fixed workload when it
// starts, and compares the resulting state root with the one that its data
// directory requires. Cached results lie under the root, so it covers them too.
//
// The workload of a released version must never change. It detects differences
// only in what it exercises, and never runs a user's own machine.
package fingerprint
