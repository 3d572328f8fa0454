// Package keyscan scans rows without reading their values, for code that only deletes or counts
// them. A replica finds keys and lengths in its trees, but must seek each value in its store.
// It also has the hints with which a machine announces its next lookups.
//
// It is pure. The result and its cost in the protocol are those of an ordinary scan.
package keyscan
