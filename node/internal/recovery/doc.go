// Package recovery rebuilds a cluster or a group that has lost its quorum. Package node exports
// it. A running node uses only the [Agent], with which it does its part in `tagma recover`.
//
// It reads the directories of nodes, and never changes what it reads:
//
//   - [Survivors] merges the logs of stopped nodes, and fenced those of a condemned group;
//   - [StoppedNode] reads one node's newest certified checkpoint, for a backup.
//
// From those, or from a backup, [WriteCluster] founds a new cluster, and [RecoverGroup] builds a
// condemned group's replacement. Package salvage decides what may be lost and who the members are.
package recovery
