// Package recovery backs a cluster up, and rebuilds a cluster or a group that has lost
// its quorum. Package node exports it; a running node does not use it.
package recovery
