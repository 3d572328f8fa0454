// Package damage tells a backup's file that is lost from one that merely cannot be read. Pruning
// deletes only what depends on the first kind, and the commands that advise it must agree with that.
package damage
