// Package cotenant counts the nodes of one cluster that run on the same file system.
//
// They may be in different processes or containers, run as different users, and see no common directory. So they
// meet in the kernel's table of locks, which names the device of each locked file:
//
//  1. A node creates a file without a name in its data directory, and takes a write lock on a range of it.
//     The range starts at an offset that the cluster's ID determines, and ends at a random one.
//  2. It finds its own lock in /proc/locks, and counts the others with that device and that start.
//
// The lock belongs to the open file, so Linux lists it in every PID namespace, and drops it when its node dies.
//
// No message has a part in this, so a node on another file system cannot change the count. But any local user
// who can write a file on this one can add such locks, even within a disk quota, so the caller must cap the count.
//
// It does not see file systems that draw on one pool, such as thin volumes, or other hosts that mount the same one.
package cotenant
