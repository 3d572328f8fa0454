// Package auditlog writes a node's audit log, whose format docs/reference/audit-log.md describes.
//
// A [Log] is the trail.Sink of all replicas of a node. It only queues their events. Its own goroutine
// decodes, formats and writes them, so neither that work nor the disk holds up a replica. It syncs the file
// every second, and after a restart the replicas fill in the missing slots from the WAL. Keys and names
// are visible in the lines, so a new file gets mode 0600.
//
// # Invariants
//
//   - The lines of a slot follow from its trail.Slot alone, so they are the same at all correct replicas.
//   - Each slot of a group is either written once or covered by a gap line. The position file says how
//     far the synced part of the log goes, and a restart reads the rest back.
//   - A line is printable ASCII of at most maxLine bytes. It is built from named fields, of which none is
//     a value or a credential.
//   - Events outside the order have their own shares of the queue, so they never displace a slot.
package auditlog
