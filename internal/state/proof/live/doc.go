// Package live tests verified reads, receipts and serializable reads on running nodes.
package live
