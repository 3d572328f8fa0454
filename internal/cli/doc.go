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
