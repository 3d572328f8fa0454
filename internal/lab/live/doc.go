// Package live holds the commands of tagma-live. They run the tagma binary as one process per node,
// inject faults under load, and check every answer that the clients got.
//
// Unlike a simulation, no run repeats exactly. A bug that the simulator could have found belongs
// there as a test.
//
// Only what clients observe counts: an acknowledged write must exist exactly once, and every
// history must be linearizable. What a node reports about itself only shows when a fault hit it.
//
// The package needs Linux, for /proc, for signals that stop a process, and for the addresses
// 127.x.y.z. The commands under hosts give each node a network namespace, and need root.
package live
