// Package failpoint lets a test fail one step of a command that runs in the test's process,
// against real nodes and disks. The hooks are nil in every program. A test sets them before it
// starts a goroutine, and tells its own command from other work by the context or the path.
package failpoint
