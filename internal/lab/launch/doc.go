// Package launch runs nodes and other servers as child processes, for tagma-live, the
// benchmarks and internal/test/testcluster.
//
// It imports only the standard library, because scripts/golden.sh compiles it with the
// source of the releases.
package launch
