// Package restorectx lets the commands give package node the options of a restore or a rebuild that its released
// structs lack. Those cannot gain a field without breaking literals that have no keys, so the options use the context.
package restorectx
