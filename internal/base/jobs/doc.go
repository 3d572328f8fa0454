// Package jobs decides on how many groups a backup, a verification or a restore works at once, and runs that work.
//
// Each group has a store of its own, and hashing its rows keeps one core busy. A command therefore passes through
// its steps in turn, and within each step gives one group to each job. The number of jobs is that of the host's cores,
// unless its memory or its temporary space allows fewer. An operator's number replaces all three limits.
//
// The number travels in the context, as a deadline does: it limits every step of a command, and a step may lower it for those within.
package jobs
