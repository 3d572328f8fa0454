// Package mix runs applications, operator commands and faults at the same time against real
// processes, and has package model judge what they see. It uses only the public Go packages and the
// command line, so it can test a released binary too. The applications are those of package apps, for which
// harness.go starts gateways and adds keys.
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
// Half of the seeds put the nodes on several loopback addresses, and may then stop all nodes of one.
//
// A campaign prefers pairs of entries that have never overlapped, and names those that remain. Concurrent campaigns can
// share that record through --matrix. Full disks need user namespaces; without them, add --without full-disk. The fault
// clocks uses tagma start --clock-error-file, and leaves the machine's clock alone.
//
// # The queue
//
// With --queue, the nodes start with queue-v1, a build that has only version 1 of the machine. The entry
// machine-upgrade rolls out the second build, sometimes rolls a node back, and enables version 2. That needs every
// node, so no fault begins until a node has learnt of it. model.Jobs requires that no job is lost or done twice, that
// tokens rise, and that followers miss no event. At the end, a backup of version 1 must restore as a keyspace and as a
// new cluster.
//
// # Presets
//
// The campaigns flips, zones, queue-upgrade, bank run and bank restore are presets (presets.go). A preset fixes the
// entries, sizes the cluster and the load, and names what must occur. Its faults go on until that has occurred, and it
// fails if that makes no progress for three minutes. Because it knows which faults are absent, it can require more than
// the model does, as the help of each command says. No seed draws the entry of bank restore, because other faults would
// change the outcomes that it expects.
package mix
