// Package fleet simulates many hosts in one process, for the fleet workload.
//
// Each host has a client of its own with the default settings. As the agent of a network
// plugin does, it holds a lease with one key, lists and watches a shared prefix, and starts
// again with back-off when it loses either. It records every such loss.
//
// The benchmark runs [Process] in the program fleet/agents, and calls its methods through
// net/rpc. The package uses only Tagma's public API, so that it also builds with a release.
package fleet
