// Package mix runs applications, operator commands and faults at the same time against real
// processes, and has package model judge what they see. It uses only the public Go client and the
// command line, so it can test a released binary too.
//
// A seed enables about half of the entries in entries.go, because a run with fewer kinds of operation
// goes deeper into each (swarm testing, Groce et al., 2012). The seed also fixes the choices
// of each command and fault, but not their order and timing, so a failure may need several runs to recur.
//
// A run may test a custom machine in place of the key-value store; see queue.go.
//
// No entry may aim at a particular bug: the point is to draw the combinations that
// nobody has thought of. All lies and disk damage hit one node, so every group stays within f liars.
// Other faults stop as many nodes as a group can lose, which is two in a run with three zones.
package mix
