// Package cli is the command line of tagma, and of each program that uses package servicecli;
// program.go says how those differ.
//
// Every subcommand is a file that reads flags, calls client, node or a package
// under internal, and prints. root.go has what they share.
//
// The one rule: whatever goes wrong ends in one line on standard error that
// names the cause and the next step (with -w json in one object), and in an
// exit code that tells a script what is known: 0 done; 1 failed, definitely
// not done; 2 usage; 3 outcome unknown, and it may still take effect;
// 4 answered, and the answer is bad.
package cli

// The files, by subject:
//
//   - The program: process.go, root.go, program.go, group.go, interrupt.go, crash_*.go, memory.go, version.go.
//   - Flags and settings: flag*.go, configfile.go, variables.go, etcdflags*.go, tlsflags.go, jobs.go, logging.go.
//   - Reaching a cluster: connect.go, routing.go, store*.go.
//   - Output: print.go, progress.go, terminal.go, nextstep.go, switchhelp.go.
//   - Data: get.go, put.go, del*.go, txn.go, watch*.go, lease.go, lock.go, compaction.go, table*.go, dynamodb*.go,
//     at.go, verified.go, receipt.go, history.go, writers.go. A custom machine has call.go and events.go.
//   - Users and client keys: access.go, authdisable.go, clients.go, clientrights.go.
//   - Founding a cluster: plan*.go, init.go, founding.go, keygen.go, adopt.go.
//   - Servers: start.go, identity.go, gateway.go, autocompaction.go, console.go, demo.go.
//   - Changing a cluster: governance.go, proposal.go, operator.go, node*.go, replace.go, groups.go, keyspace.go,
//     move.go, config.go, parameters.go, upgrade.go, defrag.go.
//   - Copying and recovering data: backup*.go, snapshot.go, restore_*.go, recover*.go, revert*.go, dump*.go,
//     load.go, import*.go.
//   - Diagnosis: status*.go, doctor.go, sources.go, debug.go, evidence.go, check.go, bench.go.
//   - Injecting faults: sim.go, byzantine.go, clockerror.go.
