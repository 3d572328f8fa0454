// Package testcluster runs real nodes for tests, on loopback and in temporary directories.
// Whatever it starts is stopped when the test ends.
//
//   - [Cluster] runs nodes in the test's process. Use it when the test needs node.Options, or
//     should be covered by the race detector. [Genesis] describes the cluster, and [New] serves
//     Example functions.
//   - [Processes] runs each node as a child process, of any build. Use it to kill nodes or to mix
//     releases. [Demo] leaves the processes to `tagma demo`. Logs are printed if the test fails.
//   - [CLI] runs commands. [Tagma] builds the binary once, for a package whose TestMain calls [Main].
//   - [Await] and [Until] wait for a condition.
//
// New clusters have the newest protocol version, unless they start from [PreviousGenesis].
//
// scripts/golden.sh compiles all files but inprocess.go and connect.go with the source of the
// releases, so those files may use only what the first release exports.
package testcluster
