// Package inject puts faults into real processes, links, disks and files. Package testbed
// applies them to a cluster. It needs Linux.
package inject
