// Package txntext reads a transaction in etcdctl's text form: comparisons, success
// operations and failure operations, one on each line, with a blank line after each section.
// An operation is written like a command line, so the caller interprets its words.
// Beyond etcdctl's form, any line may have flags that name its keyspace or table.
package txntext
