// Package revert returns the keys of a keyspace or a table to the values that they had at some time, while it serves.
//
// A revert takes long, may be killed, and runs beside other writers and compactions. It therefore has two steps:
//
//  1. [Target.Plan] reads the changes since that time, shard by shard, and saves each changed key with its old value
//     and its present state. The file gets its name only when it is complete.
//  2. [Target.Run] writes from that file alone, first the puts and then the deletes. It records no position. Instead
//     it reads each key, and one that has its old value is done, so a repetition finishes what was interrupted.
//
// If space lacks, the deletes go first (space.go). Contention slows a run down (window.go).
//
// Every write has the condition kv.UnchangedSince, so it cannot undo what anybody has written since the plan, even if it
// executes late or another revert runs beside it. For a missing key, only the history can prove that nobody has put and
// deleted it meanwhile. After a compaction or a restore it may not, and the plan, which may have the only copy of the
// old value, then stays unfinished.
//
// The condition survives splits and moves, because a shard's children continue its revisions and have its history.
//
// The planner selects changes by their times, which all parts of a transaction share. So it undoes a transaction
// across shards wholly or not at all, apart from the keys that it leaves and lists. A write after the plan
// to a key of such a transaction ends the run instead (together.go).
//
// With [Span].By, it undoes only the changes of one client key, and never the write of another (clientchanges.go).
// A key that others have written since is listed, so a transaction of that client may then be undone in part.
//
// Memory does not grow with the changes: the planner sorts a shard's keys in a temporary file if they are many.
package revert
