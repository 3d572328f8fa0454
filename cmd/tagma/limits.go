package main

// Limits on what commands read, in bytes. `tagma config explain` prints them.
const (
	maxTxnText = 8 << 20 // escapes make the text longer than the transaction
)
