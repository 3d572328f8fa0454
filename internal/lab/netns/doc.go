// Package netns makes separate hosts on one Linux machine, for tagma-live and bench.
//
// A host is a network namespace with one link to a bridge, which is in a namespace of its
// own. tc limits a link's bandwidth, nftables drops packets, and a cgroup limits a host's
// CPU time. Hosts share the file system and the clock, and their links add no delay. The hosts of [Sites] are
// far apart instead.
//
// The one rule: nothing changes in the machine's own network namespace. The namespaces have
// no names and are held by file descriptors, so runs cannot collide, and the kernel removes
// them when the program ends, however it ends. A program that dies without calling Close
// leaves only the empty cgroups of hosts with a CPU limit.
//
// It needs root, iproute2 and nftables. scripts/install-host-tools.sh installs the last two.
package netns
