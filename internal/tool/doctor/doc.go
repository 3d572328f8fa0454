// Package doctor finds operational problems in a cluster and names the command that
// fixes each. [Collect] queries the cluster, and [Diagnose] judges the result without I/O.
// [Bundle] writes the archive of `tagma debug zip`.
//
// A fix is never more destructive than its finding, and findings with one cause are one finding.
//
// Clocks, disks and builds are the nodes' own claims. A faulty node can hide or invent
// a problem of its own, but no text of a node's choosing enters a suggested command.
package doctor
