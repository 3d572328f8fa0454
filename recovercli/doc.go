// Package recovercli gives a program with its own state machine the commands
// `tagma recover` and `tagma recover quorum`, with their flags, output and exit codes:
//
//	if len(os.Args) > 1 && os.Args[1] == "recover" {
//		os.Exit(recovercli.Run(ledger{}, os.Args[2:]))
//	}
//
// They lack the flags --via and --trust-age, and read no environment variables.
//
// The second of them replays logs, which only that program can do. See
// docs/operating/disaster-recovery.md, and examples/ledger.
package recovercli
