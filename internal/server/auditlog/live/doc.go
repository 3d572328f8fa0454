// Package live tests the audit log with real nodes.
package live
