// Package disksort groups values by key when there are more keys than fit into memory.
//
// It is an external sort. A [Map] holds the latest keys in memory. Whenever they reach a limit, it appends them to a
// temporary file as a sorted run. In the end it merges the runs, and joins the values of a key that is in several.
// For example, the runs {a:1 c:2} and {a:3 b:4} become a:join(1, 3), b:4, c:2.
//
// The merge takes 4 KiB of memory for each run, so a limit of 16 MiB sorts 64 GiB of keys in another 16 MiB.
package disksort
