// Package recovery rebuilds a cluster or a group that has lost its quorum, and migrates a cluster whose
// protocol version nodes no longer serve (migrate.go). Package node exports it.
// A running node uses only the [Agent], with which it does its part in `tagma recover`.
//
// It reads the directories of nodes, and never changes what it reads:
//
//   - [Survivors] merges the logs of stopped nodes, and fenced those of a condemned group;
//   - [StoppedNode] reads one node's newest certified checkpoint, for a backup.
//
// From those, or from a backup, [WriteCluster] founds a new cluster, and [RecoverGroup] builds a
// condemned group's replacement. Package salvage decides what may be lost and who the members are.
// RecoverGroup works in its first seed directory, or else in its first survivor's. It needs space there for one copy of the
// group's data per survivor, two further copies, and a copy of the backup. The same inputs always give the same state
// root, so each operator can repeat it to check a proposal; after a loss of writes, they include the target of the jump.
//
// A survivor's copy of groups/ID has no private key, and does not change once it has the file "fence". If a node's store is
// empty, the directory rows-damaged beside it is read instead, where releases moved a store at its first bad block.
// If that has happened on all members of a group, even the directories of a whole quorum are accepted.
//
// # What damage costs
//
// With [NewCluster].AcceptDamage, an item that is intact in no store has this price, which the result lists (mend.go).
// All logins end, revisions jump, and a keyspace that has lost anything is compacted.
//
//   - A key's newest version, or its large value: that key, unless a later write has replaced it.
//   - An older version, or the record of a change: only the keyspace's history.
//   - The version row of a key without a lease whose large value is intact: its version number and creation revision.
//   - A lease: its keys are kept and listed, and do not expire.
//   - A user or a role: that user, or that role, which its users lose too.
//   - A keyspace's head row: no key. Authentication is enabled if the keyspace may have a user root, or is empty.
//   - A client's session: that client's sessions in the keyspace expire, so that no request runs twice.
//   - A shard's place in its table: nothing, if the group also has its parent, or another shard for a shard without one.
//     Otherwise, and if the table's descriptor is lost, only `tagma dump --keyspace` can read the shard.
//   - The cluster directory: at most the history of events, because the nodes' certified copies replace the rest.
//   - A node of a hash tree: nothing, if a store of that state has all its rows, and otherwise the range of keys below it.
//     Only their store's checksums verify such rows, so the state is unproven unless enough stores agree.
//   - Any row of a machine that is no loss.Mender: that whole keyspace.
//
// It takes a backup if the roots of a group's trees are lost, if a group other than group 0 has lost its control records,
// or if group 0 has lost its own and its clients, settings, members or placement have changed since the state was saved.
package recovery
