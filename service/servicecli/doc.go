// Package servicecli turns a state machine into a program that operators can run:
//
//	func main() { servicecli.Main(queue.New()) }
//
// The program has the commands of tagma, except those of the key-value store: init, start,
// status, doctor, backup, verify, restore, recover, upgrade, and those for nodes, keyspaces,
// clients and operators. Flags, the configuration file, the TAGMA_ variables, metrics, readiness,
// the memory limit, exit codes and JSON are the same, so the operating manual and the systemd
// unit apply to it. Help and suggested commands use the name by which it was started.
//
// If the machine is a *service.Service, the program also has a client for it:
//
//	queue call put '{"payload": "resize 17.png"}' --dir shop
//	queue follow changes --from 1 --dir shop
//
// A program with a command line of its own can use package node, and package recovercli.
package servicecli
