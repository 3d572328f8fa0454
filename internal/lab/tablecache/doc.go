// Package tablecache keeps a copy of a table's keys by listing and then watching them. It uses only
// the public client: docs/guides/tables.md links to it, and `tagma-live mix` runs it as an application.
package tablecache
