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
//
// Ctrl-C, SIGTERM and SIGHUP end a campaign with exit code 1, and remove its processes, mounts and temporary directory.
// After kill -9 the directory remains, and so does the tmpfs of show full. Each node needs about 100 MB of disk and 60
// MiB of memory.
//
// Under hosts, tc tbf limits the bandwidth, with a burst of 128 KiB and a queue of 50 ms. --cpus needs a writable
// cgroup. --delay uses proxies between nodes, so TCP and clients do not see the delay.
//
// A new command needs its flags in cmd/tagma-live/short_test.go, so that make live-short runs it.
package live
