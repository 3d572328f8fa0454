// Package testbed runs a cluster as real processes, and applies faults to it. Every campaign of
// tagma-live uses this one harness, and decides only which fault comes when, and what must hold meanwhile.
//
// A campaign gets a [Cluster] from [Init] or [Open], adds the proxies that its faults need, and starts
// the nodes. The faults of processes and links are in faults.go, and those of a stopped node's files in
// damage.go. They build on package inject, which knows nothing of clusters.
package testbed
