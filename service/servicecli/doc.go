// Package servicecli turns a state machine into a program that operators can run:
//
//	func main() { servicecli.Main(queue.New()) }
//
// The program has the commands of tagma, except those of the key-value store: init, start,
// status, doctor, backup, verify, restore, recover, migrate, upgrade, and those for nodes, keyspaces,
// clients and operators. Flags, the configuration file, the TAGMA_ variables, metrics, readiness,
// the memory limit, exit codes and JSON are the same, so the operating manual and the systemd
// unit apply to it. Help and suggested commands use the name by which it was started.
//
// If the machine is a *service.Service, the program also has a client for it:
//
//	queue call put '{"payload": "resize 17.png"}' --dir shop
//	queue follow changes --from 1 --dir shop
//
// A program can handle commands of its own first, and call Main for all others, as examples/ledger does.
// One with a command line of its own uses package node.
//
// # What tagma does with such a cluster
//
// The tagma command lacks the machine. Each of its commands does the whole job, refuses, or warns of what it has left out:
//
//   - status, doctor, console, events, evidence, upgrade, and the commands for nodes, groups, keyspaces, clients, operators
//     and settings work. Doctor skips the history check, and the console shows no keys.
//   - backup of a running cluster, verify, restore --keyspace and recover work, because the nodes run the machine.
//   - start refuses. So do backup of a stopped node, migrate, recover quorum and recover group, unless signed roots confirm the
//     replay of the log without the machine.
//   - restore of a whole cluster, and a recover quorum or recover group that may lose writes, refuse a machine.Bumper,
//     because only its own program can make its versions jump. With --bump-revision 0 they go on, and lost versions, such as
//     fencing tokens, are used again. If the data is too old to record whether the machine is one, they warn and go on.
//   - The key-value commands and gateway refuse, unless the machine embeds kv.Machine or passes their operations to it.
//     They may send it one key-value read to find that out. With --via, or if f+1 nodes do not answer, they go on, and
//     the machine receives their bytes as an operation. A gateway stops when it learns of another machine.
//
// With either program, keyspace reset-access refuses a machine that is no machine.AccessResetter, and
// restore --keyspace one that is no machine.Restorer.
package servicecli
