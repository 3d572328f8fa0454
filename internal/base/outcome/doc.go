// Package outcome decides how a command has ended. An error describes only the step that
// failed, so a [Record] in the command's context notes what all its steps have changed, and
// [Record.Judge] derives the exit code from both. Exit codes 1 and 2 require an empty record.
//
// The client's connection records every request that may write, unless its caller says that the
// request changes nothing. Local files are compared instead, because scratch files, caches and
// writes that were rolled back are no changes: a command names its targets with [Watch].
//
// So a command that exits with 1 may have left something harmless: a cache, an empty directory, the
// history's entry for a refused proposal, or something that expires, such as the pause of a backup.
//
// A killed command can be repeated, with two exceptions. The commands that make a key for the cluster may
// have left a complete directory, which the next run leaves alone because the cluster may know its key. And
// a crash while the files of a new directory move into a mount point can leave that partly filled.
//
// Without a Record in the context, as in an application, nothing is recorded.
package outcome
