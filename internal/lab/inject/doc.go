// Package inject puts faults into real processes, links, disks and files. All campaigns of
// tagma-live use it, and decide only which fault comes when. It needs Linux.
package inject
