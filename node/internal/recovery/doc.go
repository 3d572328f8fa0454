// Package recovery backs a cluster up, and rebuilds a cluster or a group that has lost
// its quorum. Package node exports it. A running node uses only the [Agent], with which
// it does its part in `tagma recover`.
//
// A [Source] copies data into a working directory, verifies it and yields a [State]:
//
//   - [StoppedNode] reads one node's newest certified checkpoint;
//   - [Survivors] merges the logs of stopped nodes, and fenced those of a condemned group;
//   - runningCluster downloads a certified checkpoint of every group;
//   - [Backup] reads a backup of any format, also one of a series.
//
// A writer consumes a State, whatever its source:
//
//   - [WriteBackup] keeps it with its proof, and [BackupIncremental] adds it to a series;
//   - [WriteCluster] founds a new cluster on it;
//   - [RestoreKeyspace] sends one of its keyspaces or tables to a running cluster;
//   - refounding builds a condemned group's replacement from its survivors and a backup.
//
// A source never changes what it reads, and only a state that quorums have certified
// becomes a backup.
package recovery
