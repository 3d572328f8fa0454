// Package mutants is the test of the tester: classic bugs, each one changed
// line of the real code, that the simulator must catch and name. The files in
// checks/ list further bugs, for the cluster simulator and for ordinary tests.
//
// It changes no file: its test builds the simulator's tests with the go
// command's -overlay and lets them hunt for a seed that breaks an invariant.
// The unchanged code passes the same seeds. The one rule: a mutant that the
// hunt does not catch is a hole in sim, to be closed there.
//
// # Rows
//
// The files in checks/ have this format, and each entry of [Mutants] becomes an edit row at the place table:N.
// Each feature of a frozen protocol version from 4 on becomes a row that turns it off, at a place such as protocol8/Timestamps.
//
//	file internal/cluster/group/facts.go
//	func carried
//	swap cfg.Size().Weak() => 1
//
//	mutant statements outlive their epoch
//	scenario successive-liars => I13:
//	file internal/cluster/group/facts.go
//	never b.epoch != e.Epoch.Config.Epoch
//
// These rows say where a mutant is, and what must catch it:
//
//	file PATH, func NAME     the next rows are in this file or function, and a test of its package must fail
//	by PACKAGE PATTERN       for the next rows of this file, a test that begins with the pattern must fail instead
//	scenario NAME            one of 40 seeds of this cluster scenario must fail instead
//	scenario NAME from SEED  the same for the 40 seeds from SEED on
//	seeds N                  the same for N seeds of tagma sim
//	... => MESSAGE           the failure must match this regular expression
//	mutant NAME              the rows up to the next empty line form one mutant; otherwise each row is one
//
// A named mutant may instead list tests of real nodes. Each of them must catch it, and gets a verdict:
//
//	whole-system N => MESSAGE            one of N seeds of make whole-system must fail
//	whole-system N from SEED => MESSAGE  the same for the N seeds from SEED on
//	live N ARGUMENTS => MESSAGE          one of N runs of tagma-live ARGUMENTS must exit with code 4
//
// These change the source:
//
//	never X, always X        the condition X, copied from the source, becomes false or true
//	never each A || B        the same for each operand in turn; also always each A && B
//	skip X                   the statement X does not run
//	swap X => Y              the expression X has the value Y
//	before X => Y            the statements Y run before the statement that begins with X
//	edit X => Y              Y replaces the text X, which occurs once in the file
//	everywhere X => Y        Y replaces the text X in all code outside tests
//	never#2 X                the second occurrence of X; also with the other verbs
//
// A row that ends with "// redundant: REASON" is exempt, because another check covers that one.
//
// # Verdicts
//
// A mutant is caught if its test fails as expected. It has SURVIVED if no test fails, and is MISNAMED if none has the
// expected message. It is BROKEN if its row no longer applies or compiles. It is UNDECIDED if the test also fails
// without it, fails only once in two runs, or exceeds MUTANT_TIMEOUT, which is 5m by default. A timeout counts as
// caught only after ten times the normal CPU time. A mutant is also UNDECIDED if tagma-live exits with code 1, as it
// does without root or a program that the command needs.
//
// The mutants share one overlay, each behind a switch, and only a change outside a function body needs its own build.
// Tests run with TIER=full, and the test or seed that last caught a mutant runs first. The hunts draw no selective
// liars, paused hosts or lost zones, so that their seeds keep their runs.
//
// docs/internals/testing.md#mutants says when to add one.
package mutants
