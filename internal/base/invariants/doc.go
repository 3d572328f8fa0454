// Package invariants says whether this process runs the assertions that are only for tests, as Pebble's
// package of the same name does.
//
//	if invariants.Enabled() && !bytes.Equal(cached, stored) {
//		panic("exec: a cached row differs from the stored one")
//	}
//
// Such an assertion may be expensive, and may depend on what peers send, because no real node runs it. It must
// change nothing, not even a cost or a cache, or else tests would run another program than users do.
// A bug that would corrupt the state if the replica went on needs an assertion that always runs.
//
// The assertions are on in `go test` and in `tagma sim`. They are off in a test binary that runs benchmarks.
// The switch is no build tag, because a plain `go test` must not miss it. It does not change while replicas
// run, so pure packages may read it.
package invariants
