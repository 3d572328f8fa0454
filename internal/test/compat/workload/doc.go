// Package workload runs fixed workloads on replicas in memory, and compares every reply
// and state root with a transcript that was recorded from a release. It holds the
// workloads that all protocol versions share. Only tests may import it.
//
// scripts/golden.sh compiles this package against the source of every release, so it
// uses only the API that the first release exports.
package workload
