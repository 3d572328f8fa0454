// Package restore sends one keyspace or table of a backup to a running cluster. Package node
// exports it. A whole backup becomes a new cluster through package recovery instead.
//
// [Run] verifies the backup, cuts the rows into a plan of pages, has the operators approve the
// plan's root, and uploads the pages. The groups keep the progress, so a repeated run resumes.
//
// From protocol 4 on they stage the pages, and group 0 decides the switch. Before, they delete the
// target first. Every check therefore comes before the approval: that the nodes have
// the space, that a key or a user would change, and which rights would return.
package restore
