// Package eventrow encodes the rows of a machine.EventLog. Package machine writes them, and package
// events reads them for followers. All their keys begin with the log's prefix p:
//
//	p                 → version 8 | first 8 | swept 8 | marked 8     the [Head]
//	p | 1 | position 8 → time 8 | topic's length 1 | topic | value   an [Event]
//	p | 2             → (last 8 | next 8)…                           the [Gaps]
//	p | 3             → the head of a backup, while that is restored
//
// The rows are part of the state root, so their format cannot change. A decoder never panics: it takes
// a row of the wrong form, which only a machine that writes under its log's prefix can make, for an absent one.
package eventrow
